package delivery

import "errors"

// A Rerun is a reason to run the stages again for a broker's message that has failed, instead of nacking it. The stage
// that knows the reason requests the rerun, and the outermost stage decides about it.
type Rerun uint8

const (
	// NoRerun leaves the decision to the delivery's error.
	NoRerun Rerun = iota
	// NackBackoffElapsed means that middleware.Attempts has waited out the backoff after the handler's nack. Watermill
	// cannot undo a nack, so the next run needs a new copy of the message.
	NackBackoffElapsed
	// InterruptionReplaced means that the application's middlewares have replaced an interruption, such as an outage,
	// with another error. Nacks could then use up the broker's delivery limit, because an open circuit breaker fails
	// each redelivery immediately.
	InterruptionReplaced
	// InterruptionDropped is like InterruptionReplaced, for middlewares that have returned no error at all.
	InterruptionDropped
)

// RequestRerun records r for [Delivery.TakeRerun]. cause is the error that the requesting stage returns. A new try
// withdraws the request. d may be nil.
func (d *Delivery) RequestRerun(r Rerun, cause error) {
	if d == nil {
		return
	}

	d.mu.Lock()
	defer d.mu.Unlock()
	d.journal.rerun = r
	d.rerunCause = cause
}

// TakeRerun returns the rerun that is requested for err, and withdraws the request. The rerun can fail before it begins
// a try, and must not be repeated for the same reason then.
//
// A request applies only if err wraps its cause. A stage in between can have replaced that error, for example with the
// failure of its own write, and the reason for the rerun has gone with it.
func (d *Delivery) TakeRerun(err error) Rerun {
	d.mu.Lock()
	requested := d.journal.rerun
	cause := d.rerunCause
	d.journal.rerun = NoRerun
	d.mu.Unlock()

	if !errors.Is(err, cause) {
		return NoRerun
	}
	return requested
}
