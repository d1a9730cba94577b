package delivery

import (
	"errors"

	"github.com/watermill-inbox/watermill-inbox/inbox"
)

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
	d.passedInside = d.passedInside || outcome == Duplicate
}

// Leave records the result of the middleware that runs the handler and commits its work. The
// outcome is Failed if err is not nil. Otherwise it is Handled, unless the message was skipped as a
// Duplicate.
func (d *Delivery) Leave(err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.failedInside, d.passedInside = err != nil, err == nil; err != nil {
		d.outcome, d.cause = Failed, err
		d.PassedOn.Store(true) // a deduplicating middleware would drop the retry
		if !inbox.Transient(err) {
			d.Uncommitted.Store(errors.As(err, new(UncommittedError)))
		}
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

// PassedInside reports whether the latest run that reached the deduplication was handled or skipped as a duplicate.
func (d *Delivery) PassedInside() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.passedInside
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

// Runs describes the calls that the application's middlewares have made to the next stage.
type Runs struct {
	Started bool  // there was a call
	LastErr error // as the middlewares received it; nil after a panic
	Failed  bool  // a call has returned an error that counts as an attempt
	Passed  bool  // a call has succeeded
}

// ForgetRuns is called before the application's middlewares run.
func (d *Delivery) ForgetRuns() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.runs = Runs{}
}

// StartRun records that the application's middlewares have passed the message on. d may be nil.
func (d *Delivery) StartRun() { d.EndRun(nil) }

// EndRun records the error that the application's middlewares receive. d may be nil.
func (d *Delivery) EndRun(err error) {
	if d == nil {
		return
	}
	failed := err != nil && !inbox.Transient(err)
	d.mu.Lock()
	defer d.mu.Unlock()
	d.runs = Runs{Started: true, LastErr: err, Failed: d.runs.Failed || failed, Passed: d.runs.Passed}
}

// PassRun records that the application's middlewares receive a success. d may be nil.
func (d *Delivery) PassRun() {
	if d == nil {
		return
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.runs.Passed = true
}

// Runs returns the runs since ForgetRuns.
func (d *Delivery) Runs() Runs {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.runs
}

// Interrupted reports whether the delivery is canceled for a reason that does not count as an attempt,
// such as a shutdown. d may be nil.
func (d *Delivery) Interrupted() bool {
	return d != nil && d.Err() != nil && !d.ExceededHandleTimeout() && !d.ExceededAckDeadline()
}

// ExceededHandleTimeout reports whether the inbox subscriber's HandleTimeout has expired. d may be nil.
func (d *Delivery) ExceededHandleTimeout() bool {
	return d != nil && d.Stored != nil && d.Stored.TimedOut()
}

// ExceededAckDeadline reports whether the handler had the whole ack deadline, and failed after it. d may be nil.
func (d *Delivery) ExceededAckDeadline() bool {
	outcome, _ := d.Outcome()
	return outcome == Failed && d.MissedAckDeadline() && !d.Shortened.Load()
}
