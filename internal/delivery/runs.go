package delivery

import (
	"context"
	"errors"
	"slices"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
)

// This file records what happens in a delivery, and [judge] reads that record. The stages do not rely on errors alone,
// because the application's middlewares can replace or drop them.
//
// A "try" is one pass through those middlewares. They call the next stage once, several times or not at all, and each
// such call is a "run". The "unit" is the stage that deduplicates the message, runs the handler and commits its work.

// journal is the record of a delivery. Delivery.mu guards it.
type journal struct {
	// runs is never reset. A run moves to its end with each change, so that concurrent runs are judged in the order in
	// which they end.
	runs  []*Run
	calls int // the number of calls that the application's middlewares have begun

	try        int // the number of the current try
	enteredTry int // the latest try that has reached the application's middlewares; a pause can stop one earlier

	// conclusion is what an outer stage has made of the runs so far. It is obsolete once a run or try follows.
	conclusion conclusion
	rerun      Rerun // see [Delivery.RequestRerun]

	passedOnEarlier bool // see [Delivery.MarkPassedOn]
	hadRefusal      bool // see [Delivery.RecordRefusal]
}

type conclusion struct {
	outcome Outcome
	cause   error
}

// A Run is the record of one run.
type Run struct {
	try  int
	part part

	state     runState
	err       error // of a refused or failed run
	errCounts bool  // err counts as an attempt
	doubt     Doubt // about an err that counts

	// These describe the run as the application's middlewares see it. A stage that is used without a pipeline, or as
	// one of those middlewares, has no call.
	call       callState
	callsAtEnd int   // journal.calls when the call returned
	received   error // the stages around the unit can have changed err, or have stopped the run with this error
}

// part identifies a message that the application's middlewares have passed on. A middleware can split a delivery into
// several parts, or retry one. The pointer alone is not enough, because it can pass on the same message again with
// another UUID.
type part struct {
	msg  *message.Message
	uuid string
}

// runState says how far a run has got.
type runState uint8

const (
	runBeforeUnit runState = iota // it has not reached the unit, or a stage has stopped it earlier
	runInUnit
	runHandled
	runSkipped // as a duplicate
	runIgnored // by a cqrs processor
	runRefused // by one of the library's rules, before the unit
	runFailed  // in the unit
)

type callState uint8

const (
	noCall   callState = iota
	callOpen           // the call has not returned, and never does after a panic
	callSucceeded
	callFailed      // with an error that counts as an attempt
	callInterrupted // with a transient error
	callPaused
)

// BeginTry starts a new try, whose outcome does not depend on the runs so far. d may be nil.
func (d *Delivery) BeginTry() {
	if d == nil {
		return
	}

	d.mu.Lock()
	defer d.mu.Unlock()

	d.journal.beginTry()
}

// EnterMiddlewares is like [Delivery.BeginTry], for the stage that directly encloses the application's middlewares. It
// also makes d the result of [EnclosingIn]. d may be nil.
func (d *Delivery) EnterMiddlewares() {
	if d == nil {
		return
	}

	d.enclosesMiddlewares.Store(true)

	d.mu.Lock()
	defer d.mu.Unlock()

	d.journal.beginTry()
	d.journal.enteredTry = d.journal.try
	d.journal.dropObsoleteRuns()
}

// EnclosingIn returns the innermost delivery of ctx that has entered the application's middlewares, or nil. That need
// not be the innermost delivery: if a middleware derives a new message, [Ensure] can add a delivery for it.
func EnclosingIn(ctx context.Context) *Delivery {
	d := FromContext(ctx)
	for d != nil && !d.enclosesMiddlewares.Load() {
		d = FromContext(d.Context)
	}
	return d
}

// BeginCall records that the application's middlewares have passed on msg. d may be nil.
func (d *Delivery) BeginCall(msg *message.Message) *Run {
	if d == nil {
		return nil
	}

	d.mu.Lock()
	defer d.mu.Unlock()

	run := d.addRun(msg)
	run.call = callOpen
	d.journal.calls++
	return run
}

// EndCall records the error that the application's middlewares receive from run. d may be nil.
func (d *Delivery) EndCall(run *Run, err error) {
	if d == nil {
		return
	}

	call := callEnd(err)

	d.mu.Lock()
	defer d.mu.Unlock()

	run.call = call
	run.received = err
	run.callsAtEnd = d.journal.calls
	d.journal.moveToEnd(run)
}

func callEnd(err error) callState {
	switch {
	case err == nil:
		return callSucceeded
	case errors.Is(err, ErrPaused):
		return callPaused
	case inbox.Transient(err):
		return callInterrupted
	}
	return callFailed
}

// EnterUnit records that msg has reached the unit, which must pass the result to [Delivery.LeaveUnit].
func (d *Delivery) EnterUnit(msg *message.Message) *Run {
	d.effects.returnedNil.Store(false)

	d.mu.Lock()
	defer d.mu.Unlock()

	run := d.callBeforeUnit(msg)
	d.journal.advance(run, runInUnit)
	return run
}

// LeaveUnit records the error with which run leaves the unit. nil means that the message is handled, unless it was
// skipped or ignored inside the unit, which can enclose other stages and even another unit.
func (d *Delivery) LeaveUnit(run *Run, err error) {
	d.effects.inRun.Store(false)

	counts := err != nil && !inbox.Transient(err)
	var doubt Doubt
	if counts {
		doubt = doubtOf(err, d.ReturnedNil())
	}

	d.mu.Lock()
	defer d.mu.Unlock()

	if err != nil {
		run.err = err
		run.errCounts = counts
		run.doubt = doubt
		d.journal.advance(run, runFailed)
		return
	}

	state := runHandled
	if latest := decidingRun(d.journal.runs); latest != nil && latest.state.isUnhandled() {
		state = latest.state
	}
	d.journal.advance(run, state)
}

// LeaveUnitIgnored is like [Delivery.LeaveUnit], for a message that a cqrs processor has ignored.
func (d *Delivery) LeaveUnitIgnored(run *Run) {
	d.effects.inRun.Store(false)

	d.mu.Lock()
	defer d.mu.Unlock()
	d.journal.advance(run, runIgnored)
}

// RecordSkip records that msg is skipped as a duplicate. d may be nil.
func (d *Delivery) RecordSkip(msg *message.Message) {
	if d == nil {
		return
	}

	d.mu.Lock()
	defer d.mu.Unlock()
	d.journal.advance(d.callBeforeUnit(msg), runSkipped)
}

// RefuseRun is like [Delivery.RecordRefusal], for a stage that fails the run of msg with err before the unit. A
// middleware that drops the error then cannot make the message look filtered. d may be nil.
func (d *Delivery) RefuseRun(msg *message.Message, err error) {
	if d == nil {
		return
	}

	d.mu.Lock()
	defer d.mu.Unlock()

	run := d.callBeforeUnit(msg)
	run.err = err
	d.journal.advance(run, runRefused)
	d.journal.hadRefusal = true
}

// Conclude records what a stage outside the application's middlewares has made of the runs so far. cause is the error
// of a Failed outcome. d may be nil.
func (d *Delivery) Conclude(outcome Outcome, cause error) {
	if d == nil {
		return
	}

	d.mu.Lock()
	defer d.mu.Unlock()
	d.journal.conclusion = conclusion{outcome: outcome, cause: cause}
}

// MarkPassedOn sets [Verdict.PassedOn] if the application's middlewares have seen the message in an earlier delivery
// that was interrupted. d may be nil.
func (d *Delivery) MarkPassedOn() {
	if d == nil {
		return
	}

	d.mu.Lock()
	defer d.mu.Unlock()
	d.journal.passedOnEarlier = true
}

// callBeforeUnit returns the run that is carrying msg to the unit. It adds one if there is none, as without a pipeline.
func (d *Delivery) callBeforeUnit(msg *message.Message) *Run {
	for _, run := range slices.Backward(d.journal.runs) {
		if run.part.msg == msg && run.call == callOpen && run.state == runBeforeUnit {
			return run
		}
	}
	return d.addRun(msg)
}

// addRun appends a run of msg to the journal.
func (d *Delivery) addRun(msg *message.Message) *Run {
	j := &d.journal
	if j.runs == nil {
		j.runs = d.runStorage.list[:0]
	}

	run := d.runStorage.newRun()
	run.try = j.try
	run.part = part{msg: msg, uuid: msg.UUID}
	j.runs = append(j.runs, run)
	return run
}

// runStorage saves the allocations for a success, and for a duplicate that the unit skips.
type runStorage struct {
	runs [2]Run
	list [2]*Run
	used int
}

func (s *runStorage) newRun() *Run {
	if s.used == len(s.runs) {
		return new(Run)
	}

	s.used++
	return &s.runs[s.used-1]
}

// dropObsoleteRuns removes the runs of earlier tries that can no longer change the verdict. A message that is held
// through an outage can be tried indefinitely, and each run retains a copy of it.
func (j *journal) dropObsoleteRuns() {
	var lastSuccess, lastFailure, lastCounted *Run
	for _, run := range j.runs {
		switch run.state {
		case runHandled, runSkipped:
			lastSuccess = run
		case runFailed:
			lastFailure = run
			if run.errCounts {
				lastCounted = run
			}
		}
	}

	j.runs = slices.DeleteFunc(j.runs, func(run *Run) bool {
		return run != lastSuccess && run != lastFailure && run != lastCounted
	})
}

func (s runState) isUnhandled() bool { return s == runSkipped || s == runIgnored }

func (r *Run) hasReturned() bool { return r.call != noCall && r.call != callOpen }

func (j *journal) beginTry() {
	j.try++
	j.conclusion = conclusion{}
	j.rerun = NoRerun
}

// runsSince returns the runs of the given try and of later ones.
func (j *journal) runsSince(try int) []*Run {
	first := len(j.runs)
	for first > 0 && j.runs[first-1].try >= try {
		first--
	}
	return j.runs[first:]
}

// advance sets the state of run, which thereby decides the outcome.
func (j *journal) advance(run *Run, state runState) {
	run.state = state
	j.conclusion = conclusion{}
	j.moveToEnd(run)
}

// moveToEnd makes run the latest. A run that has outlasted its try, as after a timeout, joins the current one.
func (j *journal) moveToEnd(run *Run) {
	run.try = j.try
	j.runs = slices.DeleteFunc(j.runs, func(other *Run) bool { return other == run })
	j.runs = append(j.runs, run)
}
