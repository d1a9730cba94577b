package wakeup

import (
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// B6: the memory for wake-ups has a limit, whatever the number and the spread of the retries.
func TestB6_AlarmHasALimitedSize(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 1))
	a := &alarm{}

	for range 100_000 {
		a.add(time.Hour + time.Duration(random.Int64N(int64(1000*time.Hour))))
	}

	require.Len(t, a.later, maxAlarmWords)
	require.Less(t, cap(a.later), 2*maxAlarmWords)
	require.Nil(t, a.timer, "there is no subscription")
}

// B6: each retry gets a wake-up within a tick of its due time, and there are no other wake-ups.
func TestB6_AlarmWakesForEveryRetry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		random := rand.New(rand.NewPCG(1, 1))
		var mu sync.Mutex
		var dues, wakes []time.Time
		a := &alarm{wake: func() {
			mu.Lock()
			defer mu.Unlock()
			wakes = append(wakes, time.Now())
		}}

		a.update(1) // a subscription begins

		for range 5000 {
			wait := 1 + time.Duration(random.Int64N(int64(40*time.Minute)>>random.IntN(20)))
			a.add(wait)
			dues = append(dues, time.Now().Add(wait))
			time.Sleep(time.Duration(random.Int64N(int64(alarmTick))))
		}

		time.Sleep(time.Hour)
		a.update(-1) // the subscription ends
		require.Empty(t, a.later)

		mu.Lock()
		defer mu.Unlock()

		require.LessOrEqual(t, len(wakes), len(dues))
		for _, due := range dues {
			i, _ := slices.BinarySearchFunc(wakes, due, time.Time.Compare)
			require.Less(t, i, len(wakes))
			require.Less(t, wakes[i].Sub(due), alarmTick)
		}
	})
}
