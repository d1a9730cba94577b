package timeutil_test

import (
	"math"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/timeutil"
)

func TestBackoffDoublesUpToItsLimit(t *testing.T) {
	delays := timeutil.Backoff(time.Second, 5*time.Second)

	for _, seconds := range []time.Duration{1, 2, 4, 5, 5} {
		assert.Equal(t, seconds*time.Second, delays.NextBackOff())
	}
}

func TestDoubled(t *testing.T) {
	for name, c := range map[string]struct {
		first, limit time.Duration
		n            int
		want         time.Duration
	}{
		"no doubling":           {first: time.Second, limit: time.Minute, n: 0, want: time.Second},
		"a negative count":      {first: time.Second, limit: time.Minute, n: -1, want: time.Second},
		"below the limit":       {first: time.Second, limit: time.Minute, n: 5, want: 32 * time.Second},
		"above the limit":       {first: time.Second, limit: time.Minute, n: 6, want: time.Minute},
		"first above the limit": {first: time.Hour, limit: time.Minute, n: 0, want: time.Minute},
		"an overflow":           {first: time.Second, limit: timeutil.NoLimit, n: 34, want: timeutil.NoLimit},
		"the largest count":     {first: time.Second, limit: time.Minute, n: math.MaxInt, want: time.Minute},
	} {
		t.Run(name, func(t *testing.T) {
			assert.Equal(t, c.want, timeutil.Doubled(c.first, c.limit, c.n))
		})
	}
}

func TestJittered(t *testing.T) {
	const low, high = 100, 1000

	for steps, want := range map[int]struct{ from, to time.Duration }{
		-1:   {from: 80, to: 120},
		0:    {from: 80, to: 120},
		1:    {from: 160, to: 240},
		3:    {from: 640, to: 960},
		4:    {from: 800, to: 1000},
		1000: {from: 800, to: 1000},
	} {
		var got []time.Duration
		for range 100 {
			got = append(got, timeutil.Jittered(low, high, steps))
		}

		require.GreaterOrEqual(t, slices.Min(got), want.from, "%d steps", steps)
		require.LessOrEqual(t, slices.Max(got), want.to, "%d steps", steps)
		require.Less(t, slices.Min(got), slices.Max(got), "%d steps have no jitter", steps)
	}
}
