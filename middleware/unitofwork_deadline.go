package middleware

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
)

// errTooLateToStart ends a transaction in which [lateStartGuard] has kept the handler from starting. It counts as no
// attempt.
var errTooLateToStart = fmt.Errorf("%w: the wait for a connection left the handler too little time", inbox.ErrInterrupted)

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
	overranIDs failedIDs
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
	return waitedOverHalf && mayNeedMore && !d.overranIDs.has(id)
}

// recordRun records a run that has just ended, for isTooLate. It can raise d.longestRun, and it adds id to d.overranIDs
// or removes it. The message has waited from queuedAt until began.
func (d *lateStartGuard) recordRun(id string, queuedAt, began, deadline time.Time) {
	took := time.Since(began)

	// The handler's context can be canceled shortly before deadline. A run therefore also counts as an overrun if it
	// ends in the last tenth of the time that it had.
	overran := time.Until(deadline) <= deadline.Sub(began)/10
	d.overranIDs.update(id, overran)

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

// recordOtherRun notes a run of the handler that has just ended in a transaction that u has not begun, so that u learns
// how long the handler takes. ctx is the context of the delivery, which has waited from queuedAt until began. An overrun
// is not remembered for the message.
func (u *unitOfWork) recordOtherRun(ctx context.Context, msg *message.Message, queuedAt, began time.Time) {
	if deadline, hasDeadline := deadlineOf(ctx, msg); hasDeadline {
		const noID = ""
		u.startGuard.recordRun(noID, queuedAt, began, deadline)
	}
}
