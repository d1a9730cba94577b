package attempts

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestBackoffsOfASchedule(t *testing.T) {
	p := Policy{Pauses: []time.Duration{10 * time.Second, 100 * time.Second}, Longest: time.Hour}

	require.Equal(t, 10*time.Second, p.scheduledBackoff(1))
	require.Equal(t, 100*time.Second, p.scheduledBackoff(3), "the last delay repeats")
	require.Equal(t, 8*time.Second, p.minTotalBackoff(1), "the jitter can take 20%")
	require.Equal(t, (8+80+80)*time.Second, p.minTotalBackoff(3))
	require.Equal(t, 110*time.Second, p.computeGracePeriod())

	p.MaxAttempts = 3
	require.Zero(t, p.computeGracePeriod(), "an explicit limit counts every failure")
}

func TestUnlimitedBackoffIsNeitherATightLoopNorHoursLong(t *testing.T) {
	short := Policy{Pauses: []time.Duration{time.Nanosecond}}
	long := Policy{Pauses: []time.Duration{time.Hour}}

	require.Equal(t, 80*time.Millisecond, short.unlimitedBackoff(3))
	require.Equal(t, 5*time.Minute, long.unlimitedBackoff(1))
}
