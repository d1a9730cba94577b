package delivery

import "slices"

// This file judges the journal of a delivery; see runs.go for the terms. The outer stages, mainly middleware.Attempts,
// read the verdict to decide whether to ack, retry or store the message.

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

// A Verdict says what the runs of a delivery amount to.
type Verdict struct {
	// Outcome is that of the current try: the conclusion of an outer stage, or else the end of the latest run.
	Outcome Outcome
	// Cause is the error of a Failed outcome.
	Cause error
	// FailedInside is set if the outcome is Failed, and the latest run of the current try has failed in the unit rather
	// than in the application's middlewares. The message has then not been skipped as a duplicate.
	FailedInside bool

	// SucceededInside is set if a run was handled or skipped, and no later one has failed in the unit. An error then
	// comes from a middleware that has failed after the commit.
	SucceededInside bool
	// EverSucceeded is set if any run was handled or skipped.
	EverSucceeded bool
	// PassedOn is set if the application's middlewares have passed the message on without its being processed. It is
	// stored with a failed message.
	//
	// A middleware that deduplicates remembers such a message, and acks its retry without calling the handler. That
	// normally looks like a [Filtered] message. If PassedOn is set, middleware.Attempts treats the ack as a failure
	// instead, so that the message is not lost.
	PassedOn bool
	// Doubt is the reason not to run the dead hook, or "".
	Doubt Doubt

	Calls Calls
}

// Calls describes the runs as the application's middlewares have seen them, in the latest try that has reached them.
// Package pipeline compares it with the error that they return, to detect a replaced or dropped interruption.
type Calls struct {
	Started   bool  // there was a call
	LastErr   error // of the call that has failed last, unless another has begun since
	Failed    bool  // a call has returned an error that counts as an attempt
	Succeeded bool  // a call has succeeded
	Paused    bool  // a pause has stopped the latest call for a part of the message
}

// Verdict judges the delivery so far. d may be nil.
func (d *Delivery) Verdict() Verdict {
	if d == nil {
		return Verdict{}
	}

	d.mu.Lock()
	defer d.mu.Unlock()
	return judge(&d.journal)
}

// Outcome returns the outcome and cause of [Delivery.Verdict]. d may be nil.
func (d *Delivery) Outcome() (Outcome, error) {
	v := d.Verdict()
	return v.Outcome, v.Cause
}

// judge returns the verdict on j, which it does not change.
func judge(j *journal) Verdict {
	v := Verdict{PassedOn: j.passedOnEarlier}

	for _, run := range j.runs {
		switch run.state {
		case runHandled, runSkipped:
			v.SucceededInside = true
			v.EverSucceeded = true
		case runFailed:
			v.SucceededInside = false
			v.PassedOn = true

			// A transient error is no attempt, so it leaves the doubt about the previous failure in place.
			if run.errCounts {
				v.Doubt = run.doubt
			}
		}
	}
	if j.hadRefusal {
		v.Doubt = DoubtRefused
	}

	v.Calls = judgeCalls(j.runsSince(j.enteredTry), j.calls)

	if run := decidingRun(j.runsSince(j.try)); run != nil {
		v.Outcome = run.state.outcome()
		v.Cause = run.err
		v.FailedInside = run.state == runFailed
	}

	if c := j.conclusion; c.outcome != Unknown {
		v.Outcome = c.outcome
		v.Cause = c.cause
		v.FailedInside = v.FailedInside && c.outcome == Failed
	}

	return v
}

// decidingRun returns the latest of runs that says something about the message, or nil. One that was stopped before the
// unit, as by a pause, does not.
func decidingRun(runs []*Run) *Run {
	for _, run := range slices.Backward(runs) {
		if run.state != runBeforeUnit {
			return run
		}
	}
	return nil
}

// judgeCalls summarizes the calls among runs. begun is the number of the delivery's calls.
func judgeCalls(runs []*Run, begun int) (c Calls) {
	for i, run := range runs {
		if run.call == noCall {
			continue
		}

		c.Started = true

		// A later call supersedes an error. The success of a concurrent call does not.
		if run.received != nil && run.callsAtEnd == begun {
			c.LastErr = run.received
		}

		switch run.call {
		case callSucceeded:
			c.Succeeded = true
		case callFailed:
			c.Failed = true
		case callPaused:
			// A middleware can retry the part successfully after the pause has ended.
			isRetry := func(later *Run) bool { return later.part == run.part && later.hasReturned() }
			if !slices.ContainsFunc(runs[i+1:], isRetry) {
				c.Paused = true
			}
		}
	}

	return c
}

func (s runState) outcome() Outcome {
	switch s {
	case runHandled:
		return Handled
	case runSkipped:
		return Duplicate
	case runIgnored:
		return Ignored
	case runRefused, runFailed:
		return Failed
	}
	return Unknown
}
