package broker

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

// Messages join and leave in random order. A message has its turn exactly if no earlier message may have its key.
func TestB15_UnknownKeyIsInEveryLane(t *testing.T) {
	type entry struct {
		key   string
		turn  <-chan struct{}
		leave func()
	}

	var (
		lanes   KeyLocks
		entries []entry
	)

	random := rand.New(rand.NewPCG(1, 2))
	for step := 0; step < 2000 || len(entries) > 0; step++ {
		if step < 2000 && random.IntN(12) >= len(entries) {
			e := entry{key: []string{"", "a", "b", "c", UnknownKey}[random.IntN(5)]}
			e.turn, e.leave = lanes.Join(e.key)
			entries = append(entries, e)
		} else {
			i := random.IntN(len(entries))
			entries[i].leave()
			entries = slices.Delete(entries, i, i+1)
		}

		for i, e := range entries {
			blocked := e.key != "" && slices.ContainsFunc(entries[:i], func(earlier entry) bool {
				return earlier.key != "" && (earlier.key == e.key || earlier.key == UnknownKey || e.key == UnknownKey)
			})
			select {
			case <-e.turn:
				require.False(t, blocked, "step %d: key %q overtakes", step, e.key)
			default:
				require.True(t, blocked, "step %d: key %q is stalled", step, e.key)
			}
		}
	}

	require.Empty(t, lanes.queues.byKey)
	require.Empty(t, lanes.deferred)
}
