package delivery

// Outcome is the result of a delivery. An ack does not imply success: failed messages are also
// acknowledged once they are stored or dead-lettered.
type Outcome string

const (
	// Unknown means that no middleware has reported an outcome for the current handler run yet.
	Unknown Outcome = ""
	// Handled means that the handler succeeded and its unit of work completed.
	Handled Outcome = "handled"
	// Duplicate means that the inbox already has the message or its idempotency key.
	Duplicate Outcome = "duplicate"
	// Failed means that the handler or a middleware returned an error.
	Failed Outcome = "failed"
	// Blocked means that the message was stored for later delivery, because an earlier message with
	// the same ordering key is still unprocessed.
	Blocked Outcome = "blocked"
	// Filtered means that an application's middleware returned success without calling the next
	// handler, so the message is acked without being handled or recorded in the inbox.
	Filtered Outcome = "filtered"
)

// Report records the outcome, and the cause of a failure. It does nothing on a nil delivery.
func (d *Delivery) Report(outcome Outcome, cause error) {
	if d == nil {
		return
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.outcome, d.cause, d.failedInside = outcome, cause, d.failedInside && outcome == Failed
}

// Leave records the result of the middleware that runs the handler and commits its work. The
// outcome is Failed if err is not nil. Otherwise it is Handled, unless the message was skipped as a
// Duplicate.
func (d *Delivery) Leave(err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.failedInside = err != nil; err != nil {
		d.outcome, d.cause = Failed, err
		d.Probed.Store(true) // a deduplicating middleware would drop the retry
	} else if d.outcome != Duplicate {
		d.outcome = Handled
	}
}

// FailedInside reports whether the last run failed in the handler, its transaction or the
// deduplication, rather than in one of the application's middlewares around them.
func (d *Delivery) FailedInside() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.failedInside
}

// Outcome returns the most recently recorded outcome and its cause. d may be nil.
func (d *Delivery) Outcome() (Outcome, error) {
	if d == nil {
		return Unknown, nil
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.outcome, d.cause
}

// SetInnerErr records the error that the application's middlewares receive. It does nothing on a nil delivery.
func (d *Delivery) SetInnerErr(err error) {
	if d == nil {
		return
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.innerErr = err
}

// InnerErr returns the latest argument of SetInnerErr.
func (d *Delivery) InnerErr() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.innerErr
}
