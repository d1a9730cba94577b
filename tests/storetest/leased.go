package storetest

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// LeasedStore is the inbox store that [Leased] tests. It supports leased mode, in which the handler
// runs outside a transaction.
//
// The value must also implement [DeadLetters] and [inboxstore.Acceptor].
type LeasedStore interface {
	middleware.LeaseStore
	Purger
}

// LeasedHarness creates the stores that [Leased] tests.
type LeasedHarness struct {
	// New returns a store and its unit of work on a new, empty database.
	New      func(t testing.TB) (*uow.UnitOfWork, LeasedStore)
	Features Features
}

// Leased runs the conformance suite for leased mode. It checks how leases are taken, renewed,
// released and completed, and how an expired lease is taken over.
func Leased(t *testing.T, h LeasedHarness) {
	for _, test := range []struct {
		name string
		run  func(*testing.T, *leasedBench)
	}{
		{name: "A15_LeaseIsTakenOnce", run: leaseIsTakenOnce},
		{name: "A15_ProcessedIsADuplicate", run: processedIsADuplicate},
		{name: "A15_ExpiredLeaseIsTakenOver", run: expiredLeaseIsTakenOver},
		{name: "A15_StaleHolderIsRefused", run: staleHolderIsRefused},
		{name: "A15_ReleasedMessageRunsAtOnce", run: releasedMessageRunsAtOnce},
		{name: "A15_RenewedLeaseHolds", run: renewedLeaseHolds},
		{name: "A15_RolledBackChangeIsNone", run: rolledBackChangeIsNone},
		{name: "A15_OfManyAtOnceOneTakesIt", run: ofManyAtOnceOneTakesIt},
		{name: "A15_A2_BusinessKeyIsHeldAndTakenOver", run: leasedBusinessKey},
		{name: "A15_A4_TransactionalDeliveryOfALeasedMessage", run: transactionalDeliveryOfALeasedMessage},
		{name: "A15_A18_LeasedRowsAreNeverPurged", run: leasedRowsAreNeverPurged},
		{name: "A15_B6_MessageOfADeadProcessIsBuried", run: messageOfADeadProcessIsBuried},
		{name: "A15_B1_MessageOfADeadProcessIsAccepted", run: messageOfADeadProcessIsAccepted},
		{name: "A15_B1_HeldMessageIsNamedByItsID", run: heldMessageIsNamedByItsID},
		{name: "A15_FaultsOfALease", run: faultsOfALease},
	} {
		t.Run(test.name, func(t *testing.T) {
			work, store := h.New(t)
			test.run(t, &leasedBench{bench: newBench(t, work, h.Features), LeasedStore: store})
		})
	}
}

// leasedBench is a test fixture with an initially empty inbox that supports leases.
type leasedBench struct {
	*bench
	LeasedStore
}

// tryLease calls TakeLease in a new transaction and commits it.
func (b *leasedBench) tryLease(
	t testing.TB,
	key inbox.Key,
	d time.Duration,
) (outcome inbox.Outcome, lease delivery.Lease) {
	t.Helper()
	require.NoError(t, b.work.Do(context.Background(), func(ctx context.Context) (err error) {
		outcome, lease, err = inboxtest.Protocol(b).TakeLease(ctx, key, d)
		return err
	}, uow.Retry(retries)))
	return outcome, lease
}

// requireLease takes a lease, and fails the test if the lease is not granted.
func (b *leasedBench) requireLease(t testing.TB, key inbox.Key, d time.Duration) delivery.Lease {
	t.Helper()
	outcome, lease := b.tryLease(t, key, d)
	require.Equal(t, inbox.Fresh, outcome)
	require.NotEmpty(t, lease.Receipt)
	return lease
}

// takeOver waits until the current lease has expired, and takes a new one.
func (b *leasedBench) takeOver(t testing.TB, key inbox.Key) (lease delivery.Lease) {
	t.Helper()
	testutil.EventuallyEqual(t, "the takeover of the expired lease", inbox.Fresh, func() (outcome inbox.Outcome) {
		outcome, lease = b.tryLease(t, key, minute)
		return outcome
	}, patiently)
	return lease
}

// complete, release and renew each change a lease in a new transaction.
func (b *leasedBench) complete(key inbox.Key, lease delivery.Lease) error {
	return b.work.Do(context.Background(), func(ctx context.Context) error {
		return inboxtest.Protocol(b).CompleteLease(ctx, key, lease)
	}, uow.Retry(retries))
}

func (b *leasedBench) release(key inbox.Key, lease delivery.Lease) error {
	return b.work.Do(context.Background(), func(ctx context.Context) error {
		return inboxtest.Protocol(b).ReleaseLease(ctx, key, lease)
	}, uow.Retry(retries))
}

func (b *leasedBench) renew(key inbox.Key, lease delivery.Lease, d time.Duration) error {
	return b.work.Do(context.Background(), func(ctx context.Context) error {
		return inboxtest.Protocol(b).RenewLease(ctx, key, lease, d)
	}, uow.Retry(retries))
}

// Lease durations. A test waits for shortLease to expire, but finishes before minute does.
const (
	shortLease = inboxstore.MinLease
	minute     = time.Minute
)
