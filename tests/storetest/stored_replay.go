package storetest

import (
	"context"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
)

// The replay of a single message does not wait indefinitely for its row, as that of a page does not.
func replaySkipsALockedRow(t *testing.T, b *storedBench) {
	require.NoError(t, b.tryBury(t.Context(), deliveryWith("a", "payload")))
	_, seqs := b.deadPayloads(t)

	operatorCtx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()

	err := b.work.Do(t.Context(), func(ctx context.Context) error {
		if err := b.exec(ctx, b.work.Dialect().Rewrite(`UPDATE inbox_stored SET last_error = 'locked'`)); err != nil {
			return err
		}

		changed, err := b.second.(DeadLetters).ReplayDead(operatorCtx, seqs...)
		assert.Equal(t, inboxstore.Changed{Asked: 1}, changed)
		return err
	})
	require.NoError(t, err)

	require.Equal(t, 1, b.replayListed(t), "the row is no longer locked")
}
