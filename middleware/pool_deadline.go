package middleware

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
)

var errTooLate = fmt.Errorf("%w: the wait for a connection left the handler too little time", inbox.ErrInterrupted)

// deadlines keeps a handler from starting if the wait for its transaction has used up the message's
// timeout. Transactions are granted in order, so under a backlog each goes to the message that is
// closest to its deadline. Every handler would time out, and each timeout would count as an attempt.
type deadlines struct {
	longest atomic.Int64 // the longest run of the handler, as a time.Duration
	// overran holds the messages whose handler ran past its deadline. They are never too late, so
	// that a handler that always hangs still uses up its attempts.
	overran failedBefore
}

// deadlineOf returns when the delivery times out. HandleTimeout cancels ctx without a deadline.
func deadlineOf(ctx context.Context, msg *message.Message) (deadline time.Time, bounded bool) {
	deadline, bounded = ctx.Deadline()
	if s := delivery.StoredOf(msg); s != nil && !s.Deadline.IsZero() && (!bounded || s.Deadline.Before(deadline)) {
		return s.Deadline, true
	}
	return deadline, bounded
}

// tooLate reports whether the wait took more than half of the message's time, and the handler may
// need more than the rest.
func (d *deadlines) tooLate(id string, queued, deadline time.Time) bool {
	left := time.Until(deadline)
	return left < time.Since(queued) && left < 2*time.Duration(d.longest.Load()) && !d.overran.has(id)
}

// record notes a run of the handler that has just ended.
func (d *deadlines) record(id string, queued, began, deadline time.Time) {
	took := time.Since(began)
	overran := time.Until(deadline) <= deadline.Sub(began)/10 // the cancellation can come early
	d.overran.note(id, overran)
	if overran && took > began.Sub(queued) {
		return // a run that hangs says nothing about the time that other messages need
	}
	for old := d.longest.Load(); int64(took) > old && !d.longest.CompareAndSwap(old, int64(took)); {
		old = d.longest.Load()
	}
}

// recordTogether notes a run in the transaction of a batch or in a shared transaction.
func (d *deadlines) recordTogether(m *member, began time.Time) {
	if deadline, bounded := deadlineOf(m.ctx, m.msg); bounded {
		d.record("", m.queued, began, deadline)
	}
}

// staysSeparate reports whether the redelivery of a message needs a separate transaction after err. A
// message that has failed, was nacked or has timed out would probably roll back other messages again.
func (m *member) staysSeparate(err error) bool {
	return err != nil && (!inbox.Transient(err) || m.ctx.Err() != nil || errors.Is(err, errNacked) || errors.Is(err, errTooLate))
}
