package storetest

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
)

// requireSeen checks the result of Seen outside a transaction, if the store is a [Seer].
func (b *inboxBench) requireSeen(t *testing.T, want bool, key inbox.Key) {
	t.Helper()
	b.requireSeenIn(t, t.Context(), want, key)
}

func (b *inboxBench) requireSeenIn(t *testing.T, ctx context.Context, want bool, key inbox.Key) {
	t.Helper()
	seer, ok := b.store.(Seer)
	if !ok {
		return
	}
	got, err := seer.Seen(ctx, key)
	require.NoError(t, err)
	require.Equal(t, want && !b.Blind, got, "%+q", key)
}

func seen(t *testing.T, b *inboxBench) {
	paid := id("paid")
	again := id("paid again")
	other := id("paid")
	paid.IdempotencyKey = "order 1"
	again.IdempotencyKey = "order 1"
	other.Consumer = "another"

	for range 2 {
		b.requireSeen(t, false, paid)
	}

	b.requireOutcome(t, inbox.Fresh, paid)
	for range 3 {
		b.requireSeen(t, true, paid)
	}

	b.requireSeen(t, true, again) // matched by its idempotency key
	b.requireSeen(t, false, other)

	again.Tenant = "another"
	b.requireSeen(t, false, again)

	_, err := b.deliver(t.Context(), id("failed"), func(context.Context) error { return errPlanned })
	require.ErrorIs(t, err, errPlanned)
	b.requireSeen(t, false, id("failed"))

	if _, ok := b.store.(Burier); ok {
		b.bury(t, id("dead"))
		b.requireSeen(t, false, id("dead")) // a redelivery of a dead message must run the handler
		b.requireOutcome(t, inbox.Fresh, id("dead"))
		b.requireSeen(t, true, id("dead"))
	}

	if seer, ok := b.store.(Seer); ok {
		_, err := seer.Seen(t.Context(), id(""))
		require.ErrorIs(t, err, inbox.ErrNoMessageID)
	}
}

func seenBeside(t *testing.T, b *inboxBench) {
	first, release := b.hold(t, id("m"))
	b.requireSeen(t, false, id("m")) // does not block, although another delivery has locked the row
	release <- nil
	require.NoError(t, testutil.Receive(t, "the first delivery", first, patiently).err)
	b.requireSeen(t, true, id("m"))

	_, err := b.deliver(t.Context(), id("own"), func(ctx context.Context) error {
		b.requireSeenIn(t, ctx, false, id("own")) // does not see this transaction's uncommitted row
		return nil
	})
	require.NoError(t, err)
}
