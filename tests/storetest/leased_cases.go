package storetest

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// While a lease is valid, other callers get InFlight and the lease's remaining time.
func leaseIsTakenOnce(t *testing.T, b *leasedBench) {
	held := b.requireLease(t, plainKey("a"), minute)

	outcome, lease := b.tryLease(t, plainKey("a"), minute)
	require.Equal(t, inbox.InFlight, outcome)
	assert.Greater(t, lease.Left, minute/2)
	assert.LessOrEqual(t, lease.Left, minute)
	assert.Empty(t, lease.Receipt)

	for _, other := range []inbox.Key{plainKey("b"), {Consumer: "another", MessageID: "a"}} {
		b.requireLease(t, other, minute)
		require.ErrorIs(t, b.renew(other, held, minute), inbox.ErrLeaseLost, "the token belongs to another message")
		require.ErrorIs(t, b.release(other, held), inbox.ErrLeaseLost)
		require.ErrorIs(t, b.complete(other, held), inbox.ErrLeaseLost)
	}

	require.NoError(t, b.complete(plainKey("a"), held))
}

func processedIsADuplicate(t *testing.T, b *leasedBench) {
	key := plainKey("a")
	lease := b.requireLease(t, key, minute)

	seen, err := inboxtest.Protocol(b).Seen(t.Context(), key)
	require.NoError(t, err)
	assert.False(t, seen, "a held message is not handled")

	require.NoError(t, b.complete(key, lease))
	outcome, _ := b.tryLease(t, key, minute)
	require.Equal(t, inbox.Duplicate, outcome)

	require.ErrorIs(t, b.complete(key, lease), inbox.ErrLeaseLost)
	require.ErrorIs(t, b.release(key, lease), inbox.ErrLeaseLost, "a processed message cannot be released")

	outcome, _ = b.tryLease(t, key, minute)
	require.Equal(t, inbox.Duplicate, outcome)
}

func expiredLeaseIsTakenOver(t *testing.T, b *leasedBench) {
	key := plainKey("a")
	first := b.requireLease(t, key, shortLease)

	second := b.takeOver(t, key)
	require.NotEqual(t, first.Receipt, second.Receipt)

	outcome, _ := b.tryLease(t, key, minute)
	require.Equal(t, inbox.InFlight, outcome)
	require.NoError(t, b.complete(key, second))
}

// A holder whose lease was taken over cannot complete, release or renew it. The other writes in its
// transaction are rolled back too.
func staleHolderIsRefused(t *testing.T, b *leasedBench) {
	key := plainKey("a")
	stale := b.requireLease(t, key, shortLease)
	current := b.takeOver(t, key)

	for name, change := range map[string]func() error{
		"complete": func() error {
			return b.work.Do(t.Context(), func(ctx context.Context) error {
				if err := b.effect(ctx, "stale"); err != nil {
					return err
				}
				return inboxtest.Protocol(b).CompleteLease(ctx, key, stale)
			})
		},
		"release": func() error { return b.release(key, stale) },
		"renew":   func() error { return b.renew(key, stale, minute) },
	} {
		require.ErrorIs(t, change(), inbox.ErrLeaseLost, name)
	}

	b.requireEffects(t)
	require.NoError(t, b.complete(key, current))
	require.ErrorIs(t, b.complete(key, stale), inbox.ErrLeaseLost)
}

func releasedMessageRunsAtOnce(t *testing.T, b *leasedBench) {
	key := plainKey("a")
	lease := b.requireLease(t, key, minute)

	require.NoError(t, b.release(key, lease))

	second := b.requireLease(t, key, minute)
	require.ErrorIs(t, b.complete(key, lease), inbox.ErrLeaseLost)
	require.NoError(t, b.complete(key, second))
}

// A renewed lease cannot be taken over after its original duration. A lease that was not renewed
// can.
func renewedLeaseHolds(t *testing.T, b *leasedBench) {
	renewed := plainKey("renewed")
	control := plainKey("control")
	lease := b.requireLease(t, renewed, shortLease)
	b.requireLease(t, control, shortLease)

	require.NoError(t, b.renew(renewed, lease, minute))
	b.takeOver(t, control)

	outcome, found := b.tryLease(t, renewed, minute)
	require.Equal(t, inbox.InFlight, outcome)
	require.Greater(t, found.Left, shortLease)
	require.NoError(t, b.complete(renewed, lease))
}

func rolledBackChangeIsNone(t *testing.T, b *leasedBench) {
	key := plainKey("a")

	undone := func(change func(ctx context.Context) error) {
		require.ErrorIs(t, b.work.Do(t.Context(), func(ctx context.Context) error {
			require.NoError(t, change(ctx))
			return errUndo
		}), errUndo)
	}

	undone(func(ctx context.Context) error {
		_, _, err := inboxtest.Protocol(b).TakeLease(ctx, key, minute)
		return err
	})

	lease := b.requireLease(t, key, minute)

	undone(func(ctx context.Context) error { return inboxtest.Protocol(b).CompleteLease(ctx, key, lease) })
	undone(func(ctx context.Context) error { return inboxtest.Protocol(b).ReleaseLease(ctx, key, lease) })

	outcome, _ := b.tryLease(t, key, minute)
	require.Equal(t, inbox.InFlight, outcome)
	require.NoError(t, b.complete(key, lease))
}

func ofManyAtOnceOneTakesIt(t *testing.T, b *leasedBench) {
	b.requireLease(t, plainKey("expired"), shortLease)

	for _, key := range []inbox.Key{plainKey("new"), plainKey("expired")} {
		var fresh atomic.Int32
		testutil.Eventually(t, "a caller to get the lease of "+key.MessageID, func() bool {
			var all sync.WaitGroup
			for range 8 {
				all.Go(func() {
					outcome, _ := b.tryLease(t, key, minute)
					if outcome == inbox.Fresh {
						fresh.Add(1)
					}
				})
			}

			all.Wait()
			return fresh.Load() > 0
		}, patiently)

		require.EqualValues(t, 1, fresh.Load(), key.MessageID)
	}
}

// A second message with the same idempotency key can take over an expired lease. Otherwise it would
// be blocked until the first message is redelivered.
func leasedBusinessKey(t *testing.T, b *leasedBench) {
	first := inbox.Key{Consumer: consumer, MessageID: "a", Tenant: "t", IdempotencyKey: "k"}
	second := inbox.Key{Consumer: consumer, MessageID: "b", Tenant: "t", IdempotencyKey: "k"}

	unrelated := map[inbox.Key]delivery.Lease{}
	for _, key := range []inbox.Key{
		{Consumer: "another", MessageID: "a", Tenant: "t", IdempotencyKey: "k"},
		{Consumer: "another", MessageID: "b"},
		{Consumer: consumer, MessageID: "c", Tenant: "another", IdempotencyKey: "k"},
		{Consumer: consumer, MessageID: "d", Tenant: "t", IdempotencyKey: "another"},
	} {
		unrelated[key] = b.requireLease(t, key, shortLease)
	}

	stale := b.requireLease(t, first, shortLease)
	current := b.takeOver(t, second)

	for key, lease := range unrelated {
		require.NoError(t, b.renew(key, lease, time.Hour), "the takeover ended the lease of %+v", key)
	}

	outcome, found := b.tryLease(t, first, minute)
	require.Equal(t, inbox.InFlight, outcome)
	require.Greater(t, found.Left, shortLease)
	require.LessOrEqual(t, found.Left, minute)
	require.ErrorIs(t, b.complete(first, stale), inbox.ErrLeaseLost)

	require.NoError(t, b.complete(second, current))
	outcome, _ = b.tryLease(t, first, minute)
	require.Equal(t, inbox.Duplicate, outcome)
}

// Transactional mode and leased mode respect each other's inbox rows, so a handler can switch
// modes.
func transactionalDeliveryOfALeasedMessage(t *testing.T, b *leasedBench) {
	begin := func(key inbox.Key) (outcome inbox.Outcome) {
		require.NoError(t, b.work.Do(t.Context(), func(ctx context.Context) (err error) {
			outcome, err = b.TryBegin(ctx, key)
			return err
		}, uow.Retry(retries)))
		return outcome
	}

	b.requireLease(t, plainKey("held"), minute)
	require.Equal(t, inbox.InFlight, begin(plainKey("held")))

	b.requireLease(t, plainKey("expired"), shortLease)
	testutil.EventuallyEqual(t, "the takeover of the expired lease", inbox.Fresh, func() inbox.Outcome {
		return begin(plainKey("expired"))
	}, patiently)
	require.Equal(t, inbox.Duplicate, begin(plainKey("expired")))

	require.Equal(t, inbox.Fresh, begin(plainKey("other")))

	outcome, _ := b.tryLease(t, plainKey("other"), minute)
	require.Equal(t, inbox.Duplicate, outcome)
}

func leasedRowsAreNeverPurged(t *testing.T, b *leasedBench) {
	key := plainKey("a")
	lease := b.requireLease(t, key, minute)
	done := b.requireLease(t, plainKey("b"), minute)
	require.NoError(t, b.complete(plainKey("b"), done))

	requireOnePurged(t, b, inboxstore.Retention{Processed: time.Microsecond})

	n, err := b.Purge(t.Context(), inboxstore.Retention{Processed: time.Microsecond}, purgeLimit)
	require.NoError(t, err)
	require.Zero(t, n)
	require.NoError(t, b.complete(key, lease))
}

func faultsOfALease(t *testing.T, b *leasedBench) {
	_, _, err := inboxtest.Protocol(b).TakeLease(t.Context(), plainKey("a"), minute)
	require.ErrorIs(t, err, uow.ErrNoTransaction)
	require.ErrorIs(t, inboxtest.Protocol(b).CompleteLease(t.Context(), plainKey("a"), delivery.Lease{}), uow.ErrNoTransaction)

	require.NoError(t, b.work.Do(t.Context(), func(ctx context.Context) error {
		_, _, err := inboxtest.Protocol(b).TakeLease(ctx, plainKey("a"), time.Millisecond)
		require.ErrorContains(t, err, "at least 100ms")
		_, _, err = inboxtest.Protocol(b).TakeLease(ctx, plainKey(""), minute)
		require.ErrorIs(t, err, inbox.ErrNoMessageID)
		return nil
	}))
}
