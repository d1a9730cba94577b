package single

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/stage/failure"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/activity"
)

// ErrTooLateToStart ends a transaction whose handler has not started, because the wait for it has used most of the
// message's time; see lateStartGuard. It counts as no attempt.
var ErrTooLateToStart = fmt.Errorf("%w: the wait for a connection left the handler too little time", inbox.ErrInterrupted)

// lateStartGuard keeps a handler from starting if the wait for its transaction has used up most of the message's
// timeout.
//
// Transactions are granted in the order of arrival. Under a backlog, each therefore goes to the message that has waited
// longest and has the least time left. Without this check, every handler would time out, and each timeout would count
// as an attempt.
type lateStartGuard struct {
	longestRun atomic.Int64 // the longest run of the handler, as a time.Duration
	// overranIDs holds the messages whose handler ran past its deadline. They are never too late, so
	// that a handler that always hangs still uses up its attempts.
	overranIDs failure.IDs
}

// deadlineOf returns when the delivery times out: the earlier of the deadline of ctx and the inbox subscriber's
// HandleTimeout. The latter cancels ctx without giving it a deadline.
func deadlineOf(ctx context.Context, msg *message.Message) (deadline time.Time, hasDeadline bool) {
	deadline, hasDeadline = ctx.Deadline()

	stored := delivery.StoredOf(msg)
	if stored == nil || stored.Deadline.IsZero() {
		return deadline, hasDeadline
	}
	if !hasDeadline || stored.Deadline.Before(deadline) {
		return stored.Deadline, true
	}
	return deadline, true
}

// isTooLate reports whether the wait took more than half of the message's time, and the handler may
// need more than the rest.
//
// The handler may need more if less than twice its longest run remains. A message that has overrun its deadline before
// is never too late. id is the message's UUID, and queuedAt is when its wait began.
func (d *lateStartGuard) isTooLate(id string, queuedAt, deadline time.Time) bool {
	left := time.Until(deadline)
	waitedOverHalf := left < time.Since(queuedAt)
	mayNeedMore := left < 2*time.Duration(d.longestRun.Load())
	return waitedOverHalf && mayNeedMore && !d.overranIDs.Has(id)
}

// recordRun records a run that has just ended, for isTooLate. It can raise d.longestRun, and it adds id to d.overranIDs
// or removes it. The message has waited from queuedAt until began.
func (d *lateStartGuard) recordRun(id string, queuedAt, began, deadline time.Time) {
	took := time.Since(began)

	// The handler's context can be canceled shortly before deadline. A run therefore also counts as an overrun if it
	// ends in the last tenth of the time that it had.
	overran := time.Until(deadline) <= deadline.Sub(began)/10
	d.overranIDs.Update(id, overran)

	waited := began.Sub(queuedAt)

	// The run had most of the message's time and still overran, so it probably hung. Its duration says nothing about
	// the time that other messages need. A run that overran after a longer wait may just have started late, and shows
	// that the handler needs at least that long.
	if overran && took > waited {
		return
	}

	// Raise the maximum, which concurrent runs may be raising too.
	for {
		longest := d.longestRun.Load()
		if int64(took) <= longest || d.longestRun.CompareAndSwap(longest, int64(took)) {
			return
		}
	}
}

// RecordOtherRun notes a run of the handler that has just ended in a transaction that u has not begun, so that u learns
// how long the handler takes. ctx is the context of the delivery, which has waited from queuedAt until began. An overrun
// is not remembered for the message.
func (u *Transactions) RecordOtherRun(ctx context.Context, msg *message.Message, queuedAt, began time.Time) {
	if deadline, hasDeadline := deadlineOf(ctx, msg); hasDeadline {
		const noID = ""
		u.startGuard.recordRun(noID, queuedAt, began, deadline)
	}
}

// ReportExpiredBeforeStart returns the error for a delivery whose context was canceled before its handler started. The
// argument when completes the error's text, and says what the delivery was waiting for.
//
// That error counts no attempt, so a message that times out on every redelivery could go unnoticed. After a timeout,
// ReportExpiredBeforeStart therefore logs the message's ID, and counts the timeout in the activity that the console
// shows. It sets FailureLogged, so that the outer stages do not log the failure again.
func (u *Transactions) ReportExpiredBeforeStart(msg *message.Message, when string, err error) error {
	err = fmt.Errorf("%w %s: %w", inbox.ErrInterrupted, when, err)
	if !errors.Is(msg.Context().Err(), context.DeadlineExceeded) {
		return err
	}

	err = fmt.Errorf("%w; the timeout starts when the message is delivered, so raise it or reduce the number of messages in flight", err)
	activity.RecordTimeout(u.work, u.cfg.Consumer(msg))

	if d := delivery.OfMessage(msg); d != nil {
		d.FailureLogged.Store(true)
	}

	logTimedOutInQueue.LogRepeating(u.cfg.Logger, err, watermill.LogFields{
		"message_uuid": inbox.Clean(msg.UUID, inbox.MaxID),
		"consumer":     u.cfg.Consumer(msg),
	})
	return err
}
