package subscriber

import (
	"cmp"
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/broker"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/queue"
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
)

// This file tests the rules that decide without a database.

// newLease returns the lease of a delivery that has begun.
func newLease() *heldLease {
	return &heldLease{Lease: queue.Lease{Seq: 1}, state: new(delivery.Delivery)}
}

func TestA20_OnlyANackOfARunningSubscriptionCountsAsAFailure(t *testing.T) {
	canceled, cancel := context.WithCancel(t.Context())
	cancel()

	for name, test := range map[string]struct {
		lostBeforeStart, subscriptionEnded, routerIsEnding bool
		neverStarted, handlerCanceled, routerInterrupted   bool

		isFailure, isInterrupted bool
	}{
		"a nack":                            {isFailure: true},
		"the lease was lost before a start": {lostBeforeStart: true},
		"the router is ending":              {routerIsEnding: true},
		"a nack during a shutdown":          {subscriptionEnded: true},
		"a canceled handler":                {subscriptionEnded: true, handlerCanceled: true, isInterrupted: true},
		"an abandoned handler":              {subscriptionEnded: true, routerInterrupted: true, isInterrupted: true},
		"a handler that has not started":    {subscriptionEnded: true, handlerCanceled: true, neverStarted: true},
	} {
		t.Run(name, func(t *testing.T) {
			canceledIf := map[bool]context.Context{false: t.Context(), true: canceled}
			d := &deliverer{
				subscriptionCtx: canceledIf[test.subscriptionEnded],
				routerIsEnding:  func() bool { return test.routerIsEnding },
				routerInterrupt: canceledIf[test.routerInterrupted].Done(),
			}
			lease := newLease()
			lease.lostBeforeStart.Store(test.lostBeforeStart)
			const acked = false

			result := d.finishDelivery(canceledIf[test.handlerCanceled], lease, nil, acked, !test.neverStarted)

			require.Equal(t, test.isFailure, result.Action == queue.Reject)
			require.Equal(t, test.isInterrupted, lease.interrupted.Load())
		})
	}
}

func TestF3_OnlyACommittedFenceShowsThatTheHandlerRecordsStarts(t *testing.T) {
	commit := func(c *heldLease) {
		c.BeginFence()
		c.EndFence(true)
	}
	rollBack := func(c *heldLease) {
		c.BeginFence()
		c.EndFence(false)
	}

	for name, test := range map[string]struct {
		run             func(*heldLease)
		isRetry, fences bool
	}{
		"a commit":   {run: commit, fences: true},
		"a rollback": {run: rollBack},
		"no fence":   {run: func(c *heldLease) { c.NoteFailureStored() }},
		"a retry":    {run: commit, isRetry: true},
	} {
		var d deliverer
		lease := newLease()
		lease.InRetryQueue = test.isRetry
		lease.state.HasInbox = true
		test.run(lease)

		d.noteIfHandlerFences(lease, lease.state)

		assert.Equal(t, test.fences, d.handlerFences.Load(), name)
	}
}

// skippingSource is a queue whose writes skip every row.
type skippingSource struct {
	queue.Source
	duringWrite func()
	err         error // replaces the report of the skipped rows
	written     []queue.Lease
}

func (s *skippingSource) Complete(_ context.Context, leases []queue.Lease) error {
	s.written = leases
	if s.duringWrite != nil {
		s.duringWrite()
	}
	return cmp.Or[error](s.err, &queue.LostLeasesError{Leases: leases})
}

func (s *skippingSource) Renew(ctx context.Context, leases []queue.Lease, _ time.Duration) error {
	return s.Complete(ctx, leases)
}

func trackedBy(source queue.Source, lease *heldLease) *trackedQueue {
	return &trackedQueue{Source: source, claims: map[queue.Lease]*heldLease{lease.Lease: lease}}
}

func TestA15_SkippedRenewalIsALossUnlessTheDeliveryHasLockedItsRow(t *testing.T) {
	started := func(c *heldLease) { _ = c.Write(func() error { return nil }) }
	starting := func(c *heldLease) {
		begun := make(chan struct{})
		untilTestEnds := func() error {
			close(begun)
			<-t.Context().Done()
			return nil
		}

		go func() { _ = c.Write(untilTestEnds) }()
		<-begun
	}

	for name, test := range map[string]struct {
		duringRenewal     func(*heldLease)
		isCurrent, isLost bool
	}{
		"nothing explains it":  {duringRenewal: func(*heldLease) {}, isLost: true},
		"its result is stored": {duringRenewal: func(c *heldLease) { c.NoteNothingToWrite() }},
		"a fence has rolled back": {duringRenewal: func(c *heldLease) {
			c.BeginFence()
			c.EndFence(false)
		}},
		"it is starting":                   {duringRenewal: starting, isCurrent: true},
		"it has started":                   {duringRenewal: started, isCurrent: true},
		"it is starting beyond its expiry": {duringRenewal: starting, isLost: true},
	} {
		t.Run(name, func(t *testing.T) {
			lease := newLease()
			if test.isCurrent {
				lease.setLeaseUntil(time.Now().Add(time.Hour))
			}
			notRenewed := lease.NotRenewed()
			source := &skippingSource{duringWrite: func() { test.duringRenewal(lease) }}

			err := trackedBy(source, lease).Renew(t.Context(), []queue.Lease{lease.Lease}, time.Hour)

			require.Equal(t, test.isLost, reportsLostLeases(err))
			require.Equal(t, test.isLost, len(notRenewed) == 1, "a leased handler is told")
		})
	}
}

func TestB4_RowOfAnOpenTransactionIsNotRenewed(t *testing.T) {
	fenced := newLease()
	fenced.BeginFence()
	undelivered := queue.Lease{Seq: 2}
	source := new(skippingSource)

	err := trackedBy(source, fenced).Renew(t.Context(), []queue.Lease{fenced.Lease, undelivered}, time.Hour)

	require.Equal(t, []queue.Lease{undelivered}, source.written)
	require.Equal(t, &queue.LostLeasesError{Leases: []queue.Lease{undelivered}}, err)
}

func TestB4_FailedRenewalDoesNotExtendALease(t *testing.T) {
	lease := newLease()
	source := &skippingSource{err: errors.New("outage")}

	err := trackedBy(source, lease).Renew(t.Context(), []queue.Lease{lease.Lease}, time.Hour)

	require.ErrorIs(t, err, source.err)
	require.True(t, lease.mayHaveExpired())
}

func TestB4_RenewalAlsoExtendsTheLeaseOfAMessageThatIsDeliveredLater(t *testing.T) {
	lease := newLease()
	tracked := trackedBy(nil, newLease())

	tracked.noteRenewal(nil, time.Now().Add(time.Hour), nil)
	tracked.track(lease)

	require.False(t, lease.mayHaveExpired())
}

func TestB4_DeliveryIsTrackedUntilItsResultIsWrittenOrItsLeaseIsLost(t *testing.T) {
	lease := newLease()
	source := &skippingSource{err: errors.New("outage")}
	tracked := trackedBy(source, lease)

	require.Error(t, tracked.Complete(t.Context(), []queue.Lease{lease.Lease}))
	require.True(t, tracked.isDelivering(lease.Lease.Seq))

	source.err = nil
	require.Error(t, tracked.Complete(t.Context(), []queue.Lease{lease.Lease}))
	require.False(t, tracked.isDelivering(lease.Lease.Seq))
}

func TestB17_OneRowOfAKeyIsBlamedForACrash(t *testing.T) {
	rows := make([]*queue.Row, 3)
	for i := range rows {
		rows[i] = &queue.Row{Lease: queue.Lease{Seq: int64(i + 1)}, Envelope: queue.Envelope{OrderingKey: "k"}}
	}
	started := map[int64]bool{1: true, 2: true, 3: false}
	delivering := trackedBy(nil, newLease())

	for name, test := range map[string]struct {
		backoff expiryBackoff
		crashed []*queue.Row
	}{
		"the first accepted message":      {backoff: expiryBackoff{name: "billing", tracker: new(trackedQueue)}, crashed: rows[:1]},
		"the last retry that has started": {backoff: expiryBackoff{name: rowformat.RetryQueue("billing"), tracker: new(trackedQueue)}, crashed: rows[1:2]},
		"none if it is only slow":         {backoff: expiryBackoff{name: "billing", tracker: delivering}},
	} {
		_, crashed, _ := test.backoff.splitByCrash(rows, started)

		assert.Equal(t, test.crashed, crashed, name)
	}
}

func TestC14_RetryQueueIsPolledLessOften(t *testing.T) {
	settings := broker.InboxSettings{Poll: time.Second}

	accepted := engineConfig(settings, "billing", nil)
	retries := engineConfig(settings, rowformat.RetryQueue("billing"), nil)

	require.Equal(t, time.Second, accepted.Poll)
	require.Greater(t, retries.Poll, accepted.Poll)
}

func TestB18_ThrottledEngineDoesNotClaimAheadOfItsWorkers(t *testing.T) {
	var gate struct{ storage.Gate }

	cfg := engineConfig(broker.InboxSettings{Workers: 3, Batch: 50}, "billing", gate)

	require.Equal(t, queue.Refill{MaxLeased: 3, MinClaimRows: 1, MinWriteRows: 1}, cfg.Refill)
}

func TestC14_QueuesWithOneIntervalShareAPollerUntilTheLastOneLeaves(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var queues Queues
		key := pollerKey{interval: time.Hour}

		_, stopFirst := queues.joinPoller(t.Context(), key, new(polledQueue))
		_, stopSecond := queues.joinPoller(t.Context(), key, new(polledQueue))
		require.Len(t, queues.pollers.all, 1)
		require.Len(t, queues.pollers.all[key].snapshot(), 2)

		stopFirst()
		require.Len(t, queues.pollers.all[key].snapshot(), 1)

		stopSecond()
		require.Empty(t, queues.pollers.all)
	})
}
