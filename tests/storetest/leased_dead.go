package storetest

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
)

// A message that crashes its process leaves a lease behind. The message can be made dead after the
// lease expires, but not earlier, because the holder may still succeed.
func messageOfADeadProcessIsBuried(t *testing.T, b *leasedBench) {
	key := plainKey("a")
	store := b.LeasedStore.(DeadLetters)
	dead := inbox.Dead{Consumer: key.Consumer, MessageID: key.MessageID, Payload: []byte("payload"), Error: "error"}

	lease := b.requireLease(t, key, minute)
	require.ErrorIs(t, inboxtest.Protocol(store).Bury(t.Context(), dead), inbox.ErrInFlight)

	require.NoError(t, b.renew(key, lease, shortLease))
	testutil.EventuallyNoError(t, "Bury to succeed after the lease has expired", func() error {
		err := inboxtest.Protocol(store).Bury(t.Context(), dead)
		if err != nil {
			require.ErrorIs(t, err, inbox.ErrInFlight)
		}
		return err
	}, patiently)

	rows, err := store.ListDead(t.Context(), inboxstore.DeadFilter{})
	require.NoError(t, err)
	require.Len(t, rows, 1)

	require.ErrorIs(t, b.complete(key, lease), inbox.ErrLeaseLost)

	changed, err := store.ReplayDead(t.Context(), rows[0].Seq)
	require.NoError(t, err)
	require.Equal(t, 1, changed.Changed)
}

// After the lease of a crashed process expires, the same message can be accepted into the durable
// inbox.
func messageOfADeadProcessIsAccepted(t *testing.T, b *leasedBench) {
	store := b.LeasedStore.(inboxstore.Acceptor)
	accept := func(name string) inboxstore.Outcome {
		e := inboxEnvelope(name)
		e.Consumer = plainKey(name).Consumer
		results, err := store.AcceptOwn(t.Context(), e)
		require.NoError(t, err)
		return results[0].Outcome
	}

	b.requireLease(t, plainKey("held"), minute)
	require.Equal(t, inboxstore.AlreadyAccepted, accept("held"))

	b.requireLease(t, plainKey("a"), shortLease)
	testutil.EventuallyEqual(t, "the acceptance after the expiry", inboxstore.Accepted, func() inboxstore.Outcome {
		return accept("a")
	}, patiently)
	require.Equal(t, inboxstore.AlreadyAccepted, accept("a"))
}

// If the message ID matches one message and the idempotency key matches another, the result names
// the message with the key, unless that is uncommitted. The call waits neither for the lease of the
// message with the ID, nor for the transaction that has locked the idempotency key.
func heldMessageIsNamedByItsID(t *testing.T, b *leasedBench) {
	store := b.LeasedStore.(inboxstore.Acceptor)
	accept := func(key, wantID string) {
		t.Helper()
		e := inboxEnvelope("held")
		e.Consumer = plainKey("held").Consumer
		e.IdempotencyKey = key

		results, err := store.AcceptOwn(t.Context(), e)
		require.NoError(t, err)
		require.Equal(t, inboxstore.AlreadyAccepted, results[0].Outcome)
		require.Equal(t, wantID, results[0].Envelope.Message.UUID)
	}

	b.requireLease(t, plainKey("held"), minute)

	handled := inbox.Key{Consumer: consumer, MessageID: "handled", IdempotencyKey: "k1"}
	open := inbox.Key{Consumer: consumer, MessageID: "open", IdempotencyKey: "k2"}
	require.NoError(t, b.complete(handled, b.requireLease(t, handled, minute)))

	accept("k1", "handled")

	if b.SingleWriter || b.SingleConnection {
		return // the rest needs two concurrent transactions
	}

	require.NoError(t, b.work.Do(t.Context(), func(ctx context.Context) error {
		outcome, err := b.TryBegin(ctx, open)
		require.Equal(t, inbox.Fresh, outcome)

		accept("k2", "held")

		both := plainKey("held")
		both.IdempotencyKey = "k2"
		again, lease := b.tryLease(t, both, minute)
		require.Equal(t, inbox.InFlight, again)
		require.Greater(t, lease.Left, minute/2, "as long as the lease holds, not as long as the other transaction")

		return err
	}))
}
