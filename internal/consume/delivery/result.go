package delivery

import (
	"cmp"

	"github.com/watermill-inbox/watermill-inbox/inbox"
)

// This file records how a delivery has ended. The inner stages write the record, and the outer stages, mainly
// middleware.Attempts, read it to decide whether to ack, retry or store the message.
//
// The application's middlewares run between those two groups. They "pass a message on" by calling the next stage, and
// each such call is a "run". "Inside" refers to the stages within those middlewares: deduplication, transaction and
// handler.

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
	// FailedInside is set if the latest run failed in the handler, its transaction or the deduplication, rather than in
	// the application's middlewares around them. Any outcome other than Failed resets it. If it is set, the inbox stage
	// has not skipped the message as a duplicate.
	FailedInside bool
	// SucceededInside is set if the latest run that reached the deduplication was handled or skipped as a duplicate. Only
	// a run that fails inside resets it. With it, an outer stage can tell that an error comes from a middleware that
	// has failed after the commit.
	SucceededInside bool
	// EverSucceeded is like SucceededInside, but is never reset.
	EverSucceeded bool
	// PassedOn is set once the application's middlewares may have passed the message on in a run that has failed. It
	// is never reset, and is stored with a failed message.
	//
	// A middleware that deduplicates remembers such a message, and acks its retry without calling the handler. That
	// normally looks like a [Filtered] message. If PassedOn is set, middleware.Attempts treats the ack as a failure
	// instead, so that the message is not lost.
	PassedOn bool
	// AbandonedBy is the error of the attempt's latest run of the handler, if that run has left a canceled statement
	// running on MySQL or MariaDB. The statement may still lock the message. The write that stores the failure is
	// therefore repeated if it times out on that lock.
	AbandonedBy *AbandonedError
	// Runs is reset each time the message enters the application's middlewares.
	Runs Runs
}

// An AbandonedError wraps the error of a run that has "abandoned" a statement. MySQL's driver cancels a statement by
// closing the connection, but the server can keep executing it, and keeps the message's inbox row locked until then.
//
// An immediate retry then times out on that lock, before the handler runs. That error is transient, so it would hide
// the real failure, and no attempt would be counted. The unit of work therefore returns the AbandonedError from
// [Result.AbandonedBy] instead of the lock timeout. When middleware.Retry receives the same pointer again, it knows
// that the handler has not run, and repeats the retry.
type AbandonedError struct{ Err error }

func (e *AbandonedError) Error() string { return e.Err.Error() }
func (e *AbandonedError) Unwrap() error { return e.Err }

// Runs describes the calls that the application's middlewares have made to the next stage. Package pipeline compares it
// with the error that the middlewares return, to detect that they have replaced or dropped an interruption. Each run
// calls [Delivery.StartRun], and then [Delivery.RecordRunSuccess] after a success or [Delivery.RecordRunError] after an
// error.
type Runs struct {
	Started   bool  // there was a call
	LastErr   error // as the middlewares received it; nil after a panic
	Failed    bool  // a call has returned an error that counts as an attempt
	Succeeded bool  // a call has succeeded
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

// SetOutcome records the outcome, and the cause of a failure. Any outcome other than Failed also clears FailedInside,
// and Duplicate sets SucceededInside. Stages report Unknown before a new run, so that the previous run's outcome is not
// taken for the new one. d may be nil.
func (d *Delivery) SetOutcome(outcome Outcome, cause error) {
	d.withResult(func(r *Result) {
		r.Outcome = outcome
		r.Cause = cause

		if outcome != Failed {
			r.FailedInside = false
		}
		if outcome == Ignored { // such a run ends without RecordInnerResult
			d.effects.inRun.Store(false)
		}
		if outcome == Duplicate {
			r.SucceededInside = true
			r.EverSucceeded = true
		}
	})
}

// RecordInnerResult records the result with which a run leaves the inner stages, before the application's middlewares
// can change err. The stage that runs the handler and commits its work calls it. It sets FailedInside or
// SucceededInside, clears the other, and ends the run. d may be nil.
//
// If err is nil, the outcome is Handled, unless the message was skipped as a Duplicate. Otherwise the outcome is
// Failed, and RecordInnerResult also sets PassedOn and updates the delivery's [Doubt].
func (d *Delivery) RecordInnerResult(err error) {
	d.withResult(func(r *Result) {
		d.effects.inRun.Store(false)

		r.FailedInside = err != nil
		r.SucceededInside = err == nil

		if err == nil {
			r.EverSucceeded = true
			if r.Outcome != Duplicate {
				r.Outcome = Handled
			}
			return
		}

		r.Outcome = Failed
		r.Cause = err

		// The middlewares have now seen a message that is not processed. If one of them deduplicates, it will ack the
		// retry without calling the handler, and that ack must not count as a success.
		r.PassedOn = true

		// A doubt is a reason to believe that the handler's work may have succeeded despite err. It keeps the dead hook
		// from running if this failure makes the message dead. A transient error does not count as an attempt, so it
		// leaves the doubt of the previous failure in place.
		if !inbox.Transient(err) {
			d.doubt = cmp.Or(doubtOf(err), doubtAboutOrigin(err))
		}
	})
}

// MarkPassedOn sets [Result.PassedOn] if the application's middlewares have seen the message outside this delivery's
// runs, in an earlier delivery that was interrupted. Otherwise a middleware that deduplicates could ack the
// unprocessed message unnoticed. d may be nil.
func (d *Delivery) MarkPassedOn() {
	d.withResult(func(r *Result) { r.PassedOn = true })
}

// SetAbandonedBy records the error of a run that has left a statement running, for the later runs that wait for its
// locks; see [AbandonedError]. A nil err clears the record, so that it does not apply to a new attempt, or after the
// handler has run again. d may be nil.
func (d *Delivery) SetAbandonedBy(err *AbandonedError) {
	d.withResult(func(r *Result) { r.AbandonedBy = err })
}

// ForgetRuns resets [Result.Runs]. It is called before the application's middlewares run, so that their result is not
// compared with the runs that an earlier call of those middlewares has made. d may be nil.
func (d *Delivery) ForgetRuns() {
	d.withResult(func(r *Result) { r.Runs = Runs{} })
}

// StartRun records that the application's middlewares have called the next stage. It clears the previous run's error,
// because a run that succeeds or panics does not call RecordRunError. d may be nil.
func (d *Delivery) StartRun() {
	d.withResult(func(r *Result) {
		r.Runs.Started = true
		r.Runs.LastErr = nil
	})
}

// RecordRunError records the error that the application's middlewares receive from a run. If that error counts as an
// attempt, RecordRunError also sets Runs.Failed, which later runs do not clear. d may be nil.
func (d *Delivery) RecordRunError(err error) {
	failed := err != nil && !inbox.Transient(err)

	d.withResult(func(r *Result) {
		r.Runs.Started = true
		r.Runs.LastErr = err
		if failed {
			r.Runs.Failed = true
		}
	})
}

// RecordRunSuccess records that a run has succeeded. If a later run of the same delivery fails, Runs.Succeeded tells
// middleware.Attempts that the message may be processed nevertheless. d may be nil.
func (d *Delivery) RecordRunSuccess() {
	d.withResult(func(r *Result) { r.Runs.Succeeded = true })
}

// Interrupted reports whether the delivery is canceled for a reason that does not count as an attempt, such as a
// shutdown. d may be nil.
//
// An exceeded HandleTimeout or ack deadline is not an interruption, because a handler that is always too slow must run
// out of attempts.
func (d *Delivery) Interrupted() bool {
	return d != nil && d.Err() != nil && !d.ExceededHandleTimeout() && !d.FailedAfterFullAckDeadline()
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
	return d.Result().Outcome == Failed && d.MissedAckDeadline() && !d.DeadlineShortened.Load()
}
