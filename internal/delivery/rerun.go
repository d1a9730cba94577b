package delivery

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

// RequestRerun records r for [Delivery.TakeRerun]. A new try withdraws the request. d may be nil.
func (d *Delivery) RequestRerun(r Rerun) {
	if d == nil {
		return
	}

	d.mu.Lock()
	defer d.mu.Unlock()
	d.journal.rerun = r
}

// TakeRerun returns the requested rerun, and withdraws the request. The rerun can fail before it begins a try, and must
// not be repeated for the same reason then.
func (d *Delivery) TakeRerun() Rerun {
	d.mu.Lock()
	defer d.mu.Unlock()

	requested := d.journal.rerun
	d.journal.rerun = NoRerun
	return requested
}
