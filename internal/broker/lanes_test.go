package broker

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

// Messages join and leave in random order. Exactly the oldest message of each key has its turn, and
// an empty lane uses no memory.
func TestB15_OnlyTheOldestMessageOfAKeyHasItsTurn(t *testing.T) {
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
		if step < 2000 && random.IntN(20) >= len(entries) {
			e := entry{key: []string{"", "a", "b", "c"}[random.IntN(4)]}
			e.turn, e.leave = lanes.Join(e.key)
			entries = append(entries, e)
		} else {
			i := random.IntN(len(entries))
			entries[i].leave()
			entries = slices.Delete(entries, i, i+1)
		}

		taken := map[string]bool{}
		for _, e := range entries {
			select {
			case <-e.turn:
				require.False(t, taken[e.key], "step %d: key %q has two turns", step, e.key)
			default:
				require.True(t, taken[e.key], "step %d: key %q is stalled", step, e.key)
			}

			taken[e.key] = e.key != ""
		}
	}

	require.Empty(t, lanes.queues.byKey)
}
