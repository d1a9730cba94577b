package delivery

// An AbandonedError wraps the error of a run that has "abandoned" a statement. MySQL's driver cancels a statement by
// closing the connection, but the server can keep executing it, and keeps the message's inbox row locked until then.
//
// An immediate retry then times out on that lock, before the handler runs. That error is transient, so it would hide
// the real failure, and no attempt would be counted. The unit of work therefore returns the AbandonedError from
// [Delivery.AbandonedBy] instead of the lock timeout. When middleware.Retry receives the same pointer again, it knows
// that the handler has not run, and repeats the retry.
type AbandonedError struct{ Err error }

func (e *AbandonedError) Error() string { return e.Err.Error() }
func (e *AbandonedError) Unwrap() error { return e.Err }

// AbandonedBy returns the error of the attempt's latest run of the handler, if that run has abandoned a statement. The
// statement may still lock the message, so the write that stores the failure is repeated if it times out on that lock.
// d may be nil.
func (d *Delivery) AbandonedBy() *AbandonedError {
	if d == nil {
		return nil
	}
	return d.abandonedBy.Load()
}

// SetAbandonedBy sets the result of [Delivery.AbandonedBy]. It is called with nil for a new attempt, and after the
// handler has run again. d may be nil.
func (d *Delivery) SetAbandonedBy(err *AbandonedError) {
	if d != nil {
		d.abandonedBy.Store(err)
	}
}
