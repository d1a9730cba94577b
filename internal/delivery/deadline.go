package delivery

import (
	"context"
	"errors"
)

// ErrAckDeadline marks the failure of a handler that was still running when the subscriber stopped
// waiting for the ack.
var ErrAckDeadline = errors.New("the handler exceeded the subscriber's ack deadline")

// MissedAckDeadline reports whether the broker's subscriber has canceled the delivery because the ack was overdue. It
// returns false if the subscription is ending. d may be nil.
//
// The result does not say whose fault that is. [Delivery.FailedAfterFullAckDeadline] reports whether it is the handler's.
func (d *Delivery) MissedAckDeadline() bool {
	// A message from the inbox has no ack deadline. Without the subscription's context, a missed deadline cannot be
	// told from the end of the subscription, because both cancel the delivery.
	if d == nil || d.FromInbox || d.Subscription == nil {
		return false
	}

	err := d.Err()
	if err == nil {
		return false
	}

	if subscriptionEnding := d.Subscription.Err() != nil; subscriptionEnding {
		return false
	}

	// Some subscribers, such as that of NATS, cancel the context at the ack deadline instead of giving it a deadline.
	return d.CancelsAtDeadline || errors.Is(err, context.DeadlineExceeded)
}

// Interrupted reports whether the delivery is canceled for a reason that does not count as an attempt, such as a
// shutdown. d may be nil.
//
// An exceeded HandleTimeout or ack deadline is not an interruption, because a handler that is always too slow must run
// out of attempts.
func (d *Delivery) Interrupted() bool {
	return d != nil && d.Err() != nil && !d.ExceededHandleTimeout() && !d.FailedAfterFullAckDeadline()
}

// UntilShutdown returns a context that a shutdown cancels, but a time limit or a lost connection to the broker does not.
// On a plain Watermill router, a broker's subscription is unknown, so the result is the delivery itself.
func (d *Delivery) UntilShutdown() context.Context {
	switch {
	case d.Stored != nil && d.Stored.Subscription != nil:
		return d.Stored.Subscription
	case d.Subscription != nil:
		return d.Subscription
	}
	return d
}

// ExceededHandleTimeout reports whether the inbox subscriber's HandleTimeout has expired. d may be nil.
func (d *Delivery) ExceededHandleTimeout() bool {
	return d != nil && d.Stored != nil && d.Stored.TimedOut()
}

// FailedAfterFullAckDeadline reports whether the handler had the whole ack deadline, and failed after it. Such a failure
// counts as an attempt. d may be nil.
//
// It is stricter than [Delivery.MissedAckDeadline], which reports only that the deadline has expired. A delivery can
// miss its deadline without the handler's fault, for example if a pause has used part of the time (DeadlineShortened).
func (d *Delivery) FailedAfterFullAckDeadline() bool {
	return d.MissedAckDeadline() && d.Verdict().Outcome == Failed && !d.DeadlineShortened.Load()
}
