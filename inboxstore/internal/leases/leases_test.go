package leases_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/testutil/inboxfixture"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
)

// take tries to lease m for an hour.
func (f fixture) take(ctx context.Context, m inboxfixture.Message) (outcome inbox.Outcome, lease delivery.Lease, first delivery.First) {
	f.t.Helper()

	firsts := new(delivery.Firsts)
	require.NoError(f.t, f.DB.Work.Do(ctx, func(ctx context.Context) (err error) {
		outcome, lease, err = f.Protocol.Inbox.TakeLease(ctx, m.Key(), time.Hour, firsts)
		return err
	}))
	return outcome, lease, firsts.Of(m.Key())
}

// end completes or releases a lease, in a transaction that commits.
func (f fixture) end(operation func(context.Context, inbox.Key, delivery.Lease) error, key inbox.Key, lease delivery.Lease) error {
	return f.DB.Work.Do(f.t.Context(), func(ctx context.Context) error { return operation(ctx, key, lease) })
}

func (f fixture) renew(lease delivery.Lease, d time.Duration) error {
	return f.DB.Work.Do(f.t.Context(), func(ctx context.Context) error { return f.Protocol.RenewLease(ctx, order.Key(), lease, d) })
}

func TestA6_LeaseExcludesOtherDeliveriesForItsDuration(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		lease := f.Lease(order)

		outcome, denied, _ := f.take(t.Context(), order)
		require.Equal(t, inbox.InFlight, outcome)
		require.Equal(t, delivery.Lease{Left: time.Hour}, denied)

		time.Sleep(time.Minute)
		require.NoError(t, f.renew(lease, 2*time.Hour))
		_, denied, _ = f.take(t.Context(), order)
		require.Equal(t, delivery.Lease{Left: 2 * time.Hour}, denied)
	})
}

func TestA15_CompletedMessageIsADuplicate(t *testing.T) {
	f := newFixture(t)
	require.NoError(t, f.end(f.Protocol.CompleteLease, payment.Key(), f.Lease(payment)))

	outcome, lease, first := f.take(t.Context(), resent)

	require.Equal(t, inbox.Duplicate, outcome)
	require.Zero(t, lease)
	require.Equal(t, delivery.First{MessageID: payment.ID}, first)
}

func TestA15_ReleasedMessageRunsAgain(t *testing.T) {
	f := newFixture(t)

	require.NoError(t, f.end(f.Protocol.ReleaseLease, order.Key(), f.Lease(order)))

	require.Equal(t, inbox.Fresh, f.Process(order))
}

func TestA15_LostLeaseChangesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		lost := f.Lease(order)
		time.Sleep(2 * time.Hour)
		current := f.Lease(order)
		dead, details := order.Dead()
		details.Lease = lost

		require.ErrorIs(t, f.renew(lost, time.Hour), inbox.ErrLeaseLost)
		require.ErrorIs(t, f.end(f.Protocol.CompleteLease, order.Key(), lost), inbox.ErrLeaseLost)
		require.ErrorIs(t, f.end(f.Protocol.ReleaseLease, order.Key(), lost), inbox.ErrLeaseLost)
		require.ErrorIs(t, f.Protocol.Inbox.Bury(t.Context(), dead, details), inbox.ErrInFlight)

		details.Lease = current
		require.NoError(t, f.Protocol.Inbox.Bury(t.Context(), dead, details))
	})
}

func TestA15_ReleaseLeavesAnAcceptedMessageToItsSubscriber(t *testing.T) {
	f := newFixture(t)
	f.Accept(order)
	_, claim := f.Deliver(order)

	require.NoError(t, f.end(f.Protocol.ReleaseLease, claim.Stored.Key, delivery.Lease{}))

	require.True(t, claim.RolledBack())
	require.Equal(t, []string{"a"}, f.InboxRows(consumer))
}

func TestB14_DuplicateOfCompensatedMessageGetsNoLease(t *testing.T) {
	f := newFixture(t)
	f.Compensate(order)
	withDeadHook := &delivery.Delivery{Context: t.Context()}
	withDeadHook.CheckHookRecords(consumer)

	outcome, lease, first := f.take(withDeadHook, order)

	require.Equal(t, inbox.Duplicate, outcome)
	require.Zero(t, lease)
	require.NotZero(t, first.DeadSeq)
}
