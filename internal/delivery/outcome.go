package delivery

// Outcome is the result of a delivery. An ack does not imply success: failed messages are also
// acknowledged once they are stored or dead-lettered.
type Outcome string

const (
	// Unknown means that no layer has reported an outcome for the current handler run.
	Unknown Outcome = ""
	// Handled means that the handler's work is committed.
	Handled Outcome = "handled"
	// Duplicate means that the inbox already has the message or its idempotency key.
	Duplicate Outcome = "duplicate"
	// Failed means that the handler or a middleware returned an error.
	Failed Outcome = "failed"
	// Blocked means that the message is stored behind an earlier message of its ordering key.
	Blocked Outcome = "blocked"
	// Filtered means that a middleware returned success without passing the message to the inbox
	// layer.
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

// Leave records the result of the inbox layer.
func (d *Delivery) Leave(err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.failedInside = err != nil; err != nil {
		d.outcome, d.cause = Failed, err
	} else if d.outcome != Duplicate {
		d.outcome = Handled
	}
}

// FailedInside reports whether the last run failed in the inbox layer or the handler, rather than
// in an application's middleware.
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
