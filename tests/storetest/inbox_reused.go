package storetest

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
)

// Each kind of loop ends and reaches every other dead message, wherever the "reused-" rows lie.
func bulkReplaySkipsReused(t *testing.T, b *inboxBench) {
	const limit = 2
	store := b.deadLetters()

	for consumer, done := range map[string]func(inboxstore.Changed) bool{
		"short page":      func(c inboxstore.Changed) bool { return c.Asked < limit },
		"nothing changed": func(c inboxstore.Changed) bool { return c.Changed == 0 },
		"nothing asked":   func(c inboxstore.Changed) bool { return c.Asked == 0 },
	} {
		// Each "r" is a row with a generated "reused-" ID, and each "m" is an ordinary dead message.
		var reused []string
		for i, kind := range "rrrmrrmmrmmr" {
			name := fmt.Sprintf("reused-%d", i) // a producer's ID, not a generated ID
			if kind == 'r' {
				name = fmt.Sprintf("reused-%026d", i)
				reused = append(reused, name)
			}
			b.addDead(t, inbox.Dead{Consumer: consumer, MessageID: name})
		}

		filter := inboxstore.DeadFilter{Consumer: consumer, Limit: limit}
		var results []inboxstore.Changed
		for len(results) == 0 || !done(results[len(results)-1]) {
			changed, err := store.ReplayAllDead(t.Context(), filter)
			require.NoError(t, err)
			results = append(results, changed)
			require.Less(t, len(results), 10, "the loop does not end")
		}

		want := []inboxstore.Changed{{Asked: 2, Changed: 2}, {Asked: 2, Changed: 2}, {Asked: 1, Changed: 1, Skipped: 7}}
		if consumer != "short page" {
			want = append(want, inboxstore.Changed{Skipped: 7})
		}
		require.Equal(t, want, results, consumer)

		ids, seqs := b.listDead(t, inboxstore.DeadFilter{Consumer: consumer})
		require.Equal(t, reused, ids)

		changed, err := store.ReplayDead(t.Context(), seqs[0])
		require.NoError(t, err)
		require.Equal(t, inboxstore.Changed{Asked: 1, Changed: 1}, changed, "a replay by row number")

		changed, err = store.DiscardAllDead(t.Context(), inboxstore.DeadFilter{Consumer: consumer})
		require.NoError(t, err)
		require.Equal(t, inboxstore.Changed{Asked: 6, Changed: 6}, changed, "a discard by filter")
	}
}
