package subscriber

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/groupcommit"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/inboxtx"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/rowclaim"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
	"github.com/watermill-inbox/watermill-inbox/internal/timeutil"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// A subscriber claims more messages than it has workers, so a claimed message can wait before it starts. During that
// wait, Cancel and Reschedule can end its lease. Recording the start checks that the lease is still current, and keeps
// those two operations from ending it afterward. There are two ways to record it:
//   - The subscriber records the start before it delivers the message, or after the message has
//     waited for the handler's in-flight limit.
//   - If the handler has the inbox middlewares, they do so instead for an accepted message. A
//     handler's transaction locks the row with its fence, which needs no further statement. Leased
//     mode calls [heldLease.Start].

// startRetryDelay is the delay before a start is recorded again while the database is unavailable.
const startRetryDelay = time.Second

// maxInitialStarts limits the concurrent starts until a delivery has been acked or nacked. The first ack usually shows
// that the handler's middlewares record the start, so that the statement is unnecessary. Without the limit, all
// workers would run the statement together, and that first handler would wait behind them for a connection.
const maxInitialStarts = 4

// startOutcome is the result of an attempt to record the start of a delivery.
type startOutcome int

const (
	startFailed      startOutcome = iota // the store has returned an error
	startAllowed                         // the handler may run
	startLeaseLost                       // the message was canceled, rescheduled or claimed again
	startInterrupted                     // the delivery was canceled, or the subscription has ended
)

// recordStart records the start of a delivery in its row, unless the handler's middlewares do that. It returns an error
// only with startFailed.
func (d *deliverer) recordStart(ctx context.Context, claim *heldLease) (startOutcome, error) {
	if d.middlewaresRecordStart(claim) {
		return startAllowed, nil
	}

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stopWatchingEnd := context.AfterFunc(d.subscriptionCtx, cancel)
	defer stopWatchingEnd()

	// Until the first ack or nack, only maxInitialStarts deliveries pass this point at a time.
	select {
	case d.startSlots <- struct{}{}:
		defer func() { <-d.startSlots }()
	case <-d.firstAckOrNack:
	case <-ctx.Done():
		return startInterrupted, nil
	}

	// A delivery that has ended during the wait may have shown that the statement is unnecessary.
	if d.middlewaresRecordStart(claim) {
		return startAllowed, nil
	}

	current, err := claim.startDelivery(ctx)
	if ctx.Err() != nil {
		return startInterrupted, nil
	}
	if err != nil {
		return startFailed, err
	}
	if !current {
		// The row no longer belongs to this delivery, so the subscriber must write nothing for it.
		claim.NoteNothingToWrite()
		return startLeaseLost, nil
	}

	return startAllowed, nil
}

// The router receives these errors from recordLateStart. They wrap context.Canceled, so that Watermill does not log them
// as failures of the handler.
var (
	errLostBeforeStart     = fmt.Errorf("the message was canceled, rescheduled or claimed again: %w", context.Canceled)
	errSubscriptionClosing = fmt.Errorf("the subscription is closing: %w", context.Canceled)
)

// recordLateStart implements [delivery.Stored.RecordStart], for a message that has waited for the handler's in-flight
// limit. It returns an error if the handler must not run.
func (d *deliverer) recordLateStart(ctx context.Context, claim *heldLease, watched *watchedRun) error {
	outcome, err := d.recordStart(ctx, claim)
	switch outcome {
	case startAllowed:
		watched.start()
		return nil
	case startLeaseLost:
		claim.lostBeforeStart.Store(true)
		return errLostBeforeStart
	case startInterrupted:
		return errSubscriptionClosing
	default:
		return err
	}
}

// middlewaresRecordStart reports whether the subscriber can leave the start of claim to the handler's middlewares. They
// record it in the handler's transaction, which a crash rolls back. The subscriber therefore records the start itself
// if the message may have caused a crash. If the lease expires again, the row then shows whether that message was
// running.
func (d *deliverer) middlewaresRecordStart(claim *heldLease) bool {
	return d.handlerFences.Load() && !claim.mayHaveCrashed
}

// noteIfHandlerFences sets d.handlerFences if an acked delivery has shown that the subscription's handler has the inbox
// middlewares, on the subscriber's store. The evidence is that a fence has stored the outcome. The fence is the first
// statement of the handler's transaction, which checks the lease and locks the row. Once the flag is set, later
// deliveries skip the statement that records their start.
//
// The flag is never set for the retry queue, whose rows are not fenced.
func (d *deliverer) noteIfHandlerFences(claim *heldLease, state *delivery.Delivery) {
	fences, _ := claim.RenewalState() // the number of transactions that have fenced the row

	settledByFence := fences > 0 && claim.HasNothingToWrite()
	if settledByFence && !claim.InRetryQueue && state.HasInbox {
		d.handlerFences.Store(true)
	}
}

// Start implements [delivery.LeaseStarter]. It records the start of a handler in leased mode, which has no
// transaction for a fence. The handler may run only if the outcome is [inbox.Fresh].
func (c *heldLease) Start(ctx context.Context) (inbox.Outcome, error) {
	current, err := c.startDelivery(ctx)
	if err != nil {
		return inbox.InFlight, err
	}
	if current {
		return inbox.Fresh, nil
	}

	// The lease has ended. The message's state shows why. After a failed lookup, found is empty.
	found, findErr := c.find(ctx)
	hasState := func(state inbox.State) bool {
		return slices.ContainsFunc(found, func(f inbox.Finding) bool { return f.State == state })
	}

	// A middleware can ack the message before the handler runs. The subscriber then deletes a retry's row, or marks an
	// accepted message as processed, which ends the lease. No handler has seen the message, so this delivery's handler
	// must still run.
	if (c.InRetryQueue || hasState(inbox.StateHandled)) && c.IsAcked() {
		return inbox.Fresh, nil
	}

	// Another delivery has processed the message, or it was canceled.
	if hasState(inbox.StateHandled) || hasState(inbox.StateCanceled) {
		c.NoteNothingToWrite()
		return inbox.Duplicate, nil
	}

	return inbox.InFlight, findErr
}

// startDelivery records the start of the delivery in its row, and reports whether the lease is still current.
func (c *heldLease) startDelivery(ctx context.Context) (current bool, err error) {
	err = c.Write(func() (err error) {
		current, err = c.queues.startDelivery(ctx, c)
		return err
	})
	return current, err
}

// find returns the findings of the claimed message. It reads in a separate transaction.
func (c *heldLease) find(ctx context.Context) (found []inbox.Finding, err error) {
	err = c.queues.db.InReadTx(ctx, func(ctx context.Context) error {
		rows, err := c.queues.facts.Read(ctx, c.Key.MessageID)
		found = rows.Findings(c.Key.Consumer)
		return err
	})
	if err != nil {
		return nil, inboxtx.Wrap("find", err)
	}
	return found, nil
}

// startDelivery records the start of a delivery, and reports whether claim still has its lease. It waits while the
// database is unavailable, because an outage must not count against a message.
func (s *Queues) startDelivery(ctx context.Context, claim *heldLease) (current bool, err error) {
	for {
		current, err = s.recordStart(ctx, claim)
		if !s.isUnavailable(err) {
			return current, err
		}

		if !timeutil.Sleep(ctx, startRetryDelay) {
			return current, err
		}
	}
}

// isUnavailable reports whether err is a failure of the database or its connection that can end without a fix.
func (s *Queues) isUnavailable(err error) bool {
	if errors.As(err, new(*uow.OpError)) || dialect.Connection(err) {
		return true
	}

	class := s.db.Work().Class(err)
	return class == dialect.Infrastructure || class == dialect.Retryable || class == dialect.LockTimeout
}

// recordStart marks the lease as started, so that Cancel and Reschedule can no longer end it. It returns false
// if claim has lost its lease.
func (s *Queues) recordStart(ctx context.Context, claim *heldLease) (current bool, err error) {
	write := &start{claim: &claim.Claim}
	if err := s.starts.Write(ctx, claim.Stored.Subscription, write); err != nil {
		return false, inboxtx.Wrap("start a delivery", err)
	}
	return write.isCurrent, nil
}

// start is the write that records the start of a delivery.
type start struct {
	claim     *rowclaim.Claim
	isCurrent bool // the result: the claim still has its lease
}

func (w *start) message() groupcommit.Message {
	return groupcommit.Message{Consumer: w.claim.Key.Consumer, ID: w.claim.Key.MessageID, Seq: w.claim.Lease.Seq}
}

// startAll records starts in the transaction of ctx, by removing the suffix from the rows' lease owners.
func (s *Queues) startAll(ctx context.Context, writes []*start, _ inboxtx.Escape) error {
	leases := make([]storage.Lease, len(writes))
	for i, w := range writes {
		leases[i] = w.claim.Lease
	}

	args := []any{inboxtx.LeaseList(leases), rowformat.ClaimedSuffix}
	current, err := sqlrun.All(ctx, s.db, "mark_started", args, sqlrun.Column[int64])
	if err != nil {
		return err
	}

	slices.Sort(current)
	for _, w := range writes {
		_, w.isCurrent = slices.BinarySearch(current, w.claim.Lease.Seq)
	}
	return nil
}
