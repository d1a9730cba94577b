package delivery

import (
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

// Result records how the runs of a delivery have ended. The application's middlewares can replace or drop
// an error, so the outer stages read this record as well as the error that they receive.
//
// Those middlewares can also start concurrent runs, or a run that outlasts the delivery. All runs write to
// the same record. Its fields cannot be merged into one state, because they are reset at different times.
type Result struct {
	// Outcome is the latest outcome that any stage has reported.
	Outcome Outcome
	// Cause is the error of a Failed outcome. It can be stale after another outcome.
	Cause error
	// FailedInside is set if the latest run failed in the handler, its transaction or the deduplication, rather
	// than in the application's middlewares around them. Any outcome other than Failed resets it.
	FailedInside bool
	// PassedInside is set if the latest run that reached the deduplication was handled or skipped as a
	// duplicate. Only a run that fails inside resets it.
	PassedInside bool
	// PassedOn is set once the application's middlewares may have passed the message on without its being
	// processed: in a failed run, or in a probe. It is never reset.
	PassedOn bool
	// AbandonedBy is the error of the attempt's latest run of the handler, if that run has left a canceled statement
	// running on MySQL or MariaDB. The statement may still lock the message.
	AbandonedBy *AbandonedError
	// Runs is reset each time the message enters the application's middlewares.
	Runs Runs
}

// An AbandonedError wraps the error of a run that has left a canceled statement running; see [Result.AbandonedBy].
// A later run that only waits for that statement's locks returns it.
type AbandonedError struct{ Err error }

func (e *AbandonedError) Error() string { return e.Err.Error() }
func (e *AbandonedError) Unwrap() error { return e.Err }

// Runs describes the calls that the application's middlewares have made to the next stage.
type Runs struct {
	Started bool  // there was a call
	LastErr error // as the middlewares received it; nil after a panic
	Failed  bool  // a call has returned an error that counts as an attempt
	Passed  bool  // a call has succeeded
}

// Result returns a copy of the current record. d may be nil.
func (d *Delivery) Result() (current Result) {
	d.withResult(func(r *Result) { current = *r })
	return current
}

// Outcome returns the most recently recorded outcome and its cause. d may be nil.
func (d *Delivery) Outcome() (Outcome, error) {
	r := d.Result()
	return r.Outcome, r.Cause
}

// withResult calls use while it holds the lock. It does nothing on a nil delivery.
func (d *Delivery) withResult(use func(*Result)) {
	if d == nil {
		return
	}

	d.mu.Lock()
	defer d.mu.Unlock()
	use(&d.result)
}

// Report records the outcome, and the cause of a failure. d may be nil.
func (d *Delivery) Report(outcome Outcome, cause error) {
	d.withResult(func(r *Result) {
		r.Outcome = outcome
		r.Cause = cause

		if outcome != Failed {
			r.FailedInside = false
		}
		if outcome == Duplicate {
			r.PassedInside = true
		}
	})
}

// Leave records the result of the middleware that runs the handler and commits its work. The
// outcome is Failed if err is not nil. Otherwise it is Handled, unless the message was skipped as a
// Duplicate.
func (d *Delivery) Leave(err error) {
	d.withResult(func(r *Result) {
		r.FailedInside = err != nil
		r.PassedInside = err == nil

		if err == nil {
			if r.Outcome != Duplicate {
				r.Outcome = Handled
			}
			return
		}

		r.Outcome = Failed
		r.Cause = err
		r.PassedOn = true // a deduplicating middleware would drop the retry

		// A run that does not count as an attempt leaves the doubt of the previous failure in place.
		if !inbox.Transient(err) {
			d.doubt = doubtOf(err)
		}
	})
}

// MarkPassedOn sets [Result.PassedOn].
func (d *Delivery) MarkPassedOn() {
	d.withResult(func(r *Result) { r.PassedOn = true })
}

// SetAbandonedBy sets [Result.AbandonedBy]. d may be nil.
func (d *Delivery) SetAbandonedBy(err *AbandonedError) {
	d.withResult(func(r *Result) { r.AbandonedBy = err })
}

// ForgetRuns resets [Result.Runs]. It is called before the application's middlewares run.
func (d *Delivery) ForgetRuns() {
	d.withResult(func(r *Result) { r.Runs = Runs{} })
}

// StartRun records that the application's middlewares have passed the message on. It clears the error of the
// previous run, so that a run that panics has none. d may be nil.
func (d *Delivery) StartRun() { d.EndRun(nil) }

// EndRun records the error that the application's middlewares receive. d may be nil.
func (d *Delivery) EndRun(err error) {
	failed := err != nil && !inbox.Transient(err)

	d.withResult(func(r *Result) {
		r.Runs.Started = true
		r.Runs.LastErr = err
		if failed {
			r.Runs.Failed = true
		}
	})
}

// PassRun records that the application's middlewares receive a success. d may be nil.
func (d *Delivery) PassRun() {
	d.withResult(func(r *Result) { r.Runs.Passed = true })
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
	return d.Result().Outcome == Failed && d.MissedAckDeadline() && !d.Shortened.Load()
}
