package routertest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"runtime"
	"runtime/debug"
	"sync"
	"sync/atomic"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/introspect"
)

// This file interrupts a delivery just before its final commit, which marks the message as processed, and runs it again:
//
//  1. run passes the message to the application's middlewares, in a separate goroutine.
//  2. atCommit records the first run, and returns an error that rolls back its transaction.
//  3. insideMiddlewares drops that error, and ends the goroutine. Unlike an error or a panic, runtime.Goexit causes no
//     retry and fills no poison queue. It skips the code after a middleware's call of next. Deferred functions
//     do run, unlike in a crash, and a named error result is then nil.
//  4. run passes the message to the middlewares again. atCommit records the second run, and lets it commit.
//
// A leased handler can commit earlier, with Do. rehearsal_do.go replaces steps 2 and 4 for each such commit. "First run"
// and "second run" always refer to one commit: the run that is interrupted there, and the next run that reaches it.

// errInterrupted rolls back the first run. Only the library's inner stages receive it.
var errInterrupted = errors.New("routertest: Rehearse has interrupted the commit")

// rehearsal is one delivery that is interrupted before each of its commits.
type rehearsal struct {
	h        *Harness
	id       messageKey
	delivery *delivery.Delivery
	overlaps atomic.Bool // another delivery has run at the same time, so a change of the tables may be its work

	before         snapshot // the committed data before the first run
	logStart       int      // the length of the broker's log before the first run
	publishTopic   string   // where Watermill publishes the messages that the middlewares return
	forgetFirstRun func()   // removes the first run's result from the delivery

	// mu guards the fields below, because a middleware can call the next stage from other goroutines.
	mu             sync.Mutex
	phase          phase
	final          interruption     // of the commit that marks the message as processed
	dos            []*interruptedDo // in the order of their interruptions
	latest         *interruption    // final, or that of the last element of dos; nil before the first interruption
	msg            *message.Message // as the middlewares have last passed it on; nil if they have not since latest
	retryErr       error            // the last error of the inner stages since latest, which a middleware may hide
	endedGoroutine bool             // insideMiddlewares has called runtime.Goexit, and run has not noticed yet
}

// phase is the progress of a rehearsal.
type phase int

const (
	inFirstRun  phase = iota // no run has reached the final commit
	rollingBack              // the latest interruption has not reached insideMiddlewares yet
	inSecondRun              // the final commit has been interrupted
	committed                // the second run has committed; any further run is another part of a split message
	abandoned                // the runs cannot be compared, and the delivery continues as usual
)

// interruption has the two runs that are compared at one commit.
type interruption struct {
	first, second runRecord
	afterDefers   snapshot // the committed data once the deferred functions of the first run have run
	hasSecondRun  bool     // second is set
}

// runRecord describes a run just before its commit.
type runRecord struct {
	key       inbox.Key // only at the final commit
	logEnd    int       // the length of the broker's log; for the first run, after its deferred functions
	inside    snapshot  // the data as the run's transaction sees it
	committed snapshot  // the data without the writes of that transaction
}

// run delivers msg through next, which is the application's middlewares and the inner stages.
func (r *rehearsal) run(msg *message.Message, next message.HandlerFunc) (produced []*message.Message, err error) {
	if r.overlaps.Load() {
		r.noteOverlap()
		return next(msg)
	}

	r.before, err = r.h.readFirstSnapshot()
	if err != nil {
		r.reportUnreadable(err)
		return next(msg)
	}

	ctx := msg.Context()
	asDelivered := delivery.Capture(msg)
	r.logStart = len(r.h.broker.publications())
	r.publishTopic = message.PublishTopicFromCtx(ctx)
	r.forgetFirstRun = r.delivery.Checkpoint()

	r.delivery.SetRehearsal(&delivery.Rehearsal{InsideMiddlewares: r.insideMiddlewares, AtCommit: r.atCommit})
	defer r.delivery.SetRehearsal(nil)
	defer r.concludeOnPanic()

	for !r.callInGoroutine(func() { produced, err = next(msg) }) {
		if !r.takeEndedGoroutine() {
			runtime.Goexit() // the application has called it, for example through t.Fatal
		}

		r.recordDeferredEffects()
		asDelivered.Restore(msg)
		msg.SetContext(ctx)
	}

	r.conclude(produced, err)
	return produced, err
}

// recordDeferredEffects records what the middlewares' deferred functions have done, which belongs to the first run.
func (r *rehearsal) recordDeferredEffects() {
	r.mu.Lock()
	defer r.mu.Unlock()

	r.latest.first.logEnd = len(r.h.broker.publications())
	r.latest.afterDefers = r.readCommittedOrAbandon()
}

// readCommittedOrAbandon reads the committed data. If that fails, it fails the test and ends the rehearsal.
func (r *rehearsal) readCommittedOrAbandon() snapshot {
	data, err := r.h.readCommitted(r.before.outboxStart)
	if err != nil {
		r.reportUnreadable(err)
		r.phase = abandoned
	}
	return data
}

// concludeOnPanic treats a panic as a failure, and passes it on. A mock panics after an extra call, for example.
// The method must be deferred.
func (r *rehearsal) concludeOnPanic() {
	if value := recover(); value != nil {
		r.conclude(nil, fmt.Errorf("panic: %v", value))
		panic(value)
	}
}

// callInGoroutine waits for fn, and reports false if fn has called runtime.Goexit. It passes on a panic.
func (r *rehearsal) callInGoroutine(fn func()) (returned bool) {
	panicked := make(chan any)
	go func() {
		defer func() {
			value := recover()
			if value != nil {
				r.notePanic(value)
			}
			panicked <- value
		}()

		introspect.CallInRehearsal(fn) // marks the goroutine that a rehearsal may end; see obstacleToGoexit
		returned = true
	}()

	if value := <-panicked; value != nil {
		panic(value)
	}
	return returned
}

// notePanic logs the stack of a panic once, because the panic that callInGoroutine passes on has another stack.
func (r *rehearsal) notePanic(value any) {
	note := fmt.Sprintf("routertest: handler %q has panicked: %v", r.id.handler, value)
	if r.h.rehearser.isNew(note) {
		r.h.log.print(note + "\n" + string(debug.Stack()))
	}
}

// obstacleToGoexit returns why runtime.Goexit would break a function on the call stack, or "".
func obstacleToGoexit() string {
	// A half-open breaker would wait for the result of its trial, and reject all messages indefinitely.
	if introspect.InCircuitBreaker() {
		return "a circuit breaker of package gobreaker needs the result of each call"
	}

	if !introspect.InRehearsal() {
		return "its caller waits for it in another goroutine"
	}

	return ""
}

// insideMiddlewares implements [delivery.Rehearsal.InsideMiddlewares]. It hides the interruption from the middlewares.
func (r *rehearsal) insideMiddlewares(msg *message.Message, next message.HandlerFunc) ([]*message.Message, error) {
	r.mu.Lock()
	r.msg = msg
	for _, do := range r.dos {
		do.reachedInRun = false
	}
	r.mu.Unlock()

	// The interruption of a Do ends the handler's goroutine. The middlewares need another, because they may be an
	// obstacle to that.
	var produced []*message.Message
	var err error
	returned := r.callInGoroutine(func() { produced, err = next(msg) })

	if interrupted := r.endRun(err); !interrupted {
		if !returned {
			runtime.Goexit() // the application has called it, for example through t.Fatal
		}
		return produced, err
	}

	r.forgetFirstRun()

	if obstacle := obstacleToGoexit(); obstacle != "" {
		r.h.noteOnce("Rehearse repeats handler %q without its middlewares, because %s", r.id.handler, obstacle)
		return r.insideMiddlewares(msg, next) // the inner stages have restored msg
	}

	r.mu.Lock()
	r.endedGoroutine = true
	r.mu.Unlock()

	runtime.Goexit()
	return nil, nil
}

// takeEndedGoroutine returns endedGoroutine, and resets it for the next run.
func (r *rehearsal) takeEndedGoroutine() bool {
	r.mu.Lock()
	defer r.mu.Unlock()

	ended := r.endedGoroutine
	r.endedGoroutine = false
	return ended
}

// endRun advances the phase after the inner stages have ended with err. It reports whether they were interrupted.
func (r *rehearsal) endRun(err error) (interrupted bool) {
	r.mu.Lock()
	defer r.mu.Unlock()

	if r.phase != rollingBack {
		r.retryErr = err
		if r.phase == inSecondRun && r.final.hasSecondRun && err == nil {
			r.phase = committed
		}
		return false
	}

	r.phase = inFirstRun
	if r.latest == &r.final {
		r.phase = inSecondRun
	}
	r.msg = nil
	r.retryErr = nil

	// The transaction has ended, so none of its locks can block this read.
	r.latest.first.committed = r.readCommittedOrAbandon()

	// These values stay if only the handler runs again.
	r.latest.afterDefers = r.latest.first.committed
	r.latest.first.logEnd = len(r.h.broker.publications())

	return true
}

// atCommit implements [delivery.Rehearsal.AtCommit].
func (r *rehearsal) atCommit(ctx context.Context, key inbox.Key) error {
	r.mu.Lock()
	defer r.mu.Unlock()

	if !r.mayInterrupt(ctx) {
		return nil
	}

	switch r.phase {
	case inFirstRun:
		r.final.first.key = key
		r.interruptFirstRun(ctx, &r.final)
	case inSecondRun:
		r.final.second.key = key
		r.recordSecondRun(ctx, &r.final)
	case rollingBack, committed, abandoned:
		return nil
	}

	r.abandonIfTimedOut(ctx)
	if r.phase == rollingBack {
		return errInterrupted
	}
	return nil
}

// mayInterrupt reports whether the commit of ctx can be rehearsed. A canceled or nacked run is about to fail, and the
// rehearsal must not hide that.
func (r *rehearsal) mayInterrupt(ctx context.Context) bool {
	return r.msg != nil && ctx.Err() == nil && !isClosed(r.msg.Nacked()) && !r.overlaps.Load()
}

// abandonIfTimedOut ends the rehearsal if the deadline has passed during its reads, which may therefore be incomplete.
func (r *rehearsal) abandonIfTimedOut(ctx context.Context) {
	if errors.Is(ctx.Err(), context.DeadlineExceeded) {
		r.reportTimeout()
		r.phase = abandoned
	}
}

// interruptFirstRun records the first run in i, and begins the phase rollingBack unless the transaction is unusable.
func (r *rehearsal) interruptFirstRun(ctx context.Context, i *interruption) {
	inside, err := r.h.readInTransaction(ctx, r.before.tables, r.before.outboxStart)
	if err != nil {
		r.abandonUnusable(err)
		return
	}

	i.first.inside = inside
	r.latest = i
	r.phase = rollingBack
}

// recordSecondRun records the second run in i. It is called again if a conflict repeats the final commit.
func (r *rehearsal) recordSecondRun(ctx context.Context, i *interruption) {
	outside := r.readCommittedOrAbandon()
	if r.phase == abandoned {
		return
	}

	// The handler's timeout is running, so read only the tables in which a write can be missing.
	inside, err := r.h.readInTransaction(ctx, r.rolledBackTables(i), r.before.outboxStart)
	if err != nil {
		r.abandonUnusable(err)
		return
	}

	i.second.logEnd = len(r.h.broker.publications())
	i.second.inside = inside
	i.second.committed = outside
	i.hasSecondRun = true
}

// abandonUnusable ends the rehearsal of a run whose transaction cannot be read. The handler has ended that transaction,
// or has ignored a failed statement. The commit reports both as it does in production.
func (r *rehearsal) abandonUnusable(err error) {
	r.noteSkipped("its transaction cannot be read: " + err.Error())
	r.phase = abandoned
}

// conclude reports the findings after the middlewares have returned produced and err.
func (r *rehearsal) conclude(produced []*message.Message, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()

	if r.overlaps.Load() {
		r.noteOverlap()
		return
	}
	if r.latest == nil || r.phase == abandoned {
		return
	}

	// A Do has committed even if the run has failed later.
	r.compareRunsAtDos()

	failure := cmp.Or(r.retryErr, err)

	switch {
	case r.phase == committed:
		r.checkSkippedDos()
		r.checkKey()
		r.compareRuns(&r.final)
		r.checkPublicationsAfterCommit()
		if err == nil {
			r.checkReturnedMessages(produced)
		}
	case r.h.ctx.Err() != nil:
		// The test has ended.
	case r.phase == inFirstRun && r.latest.hasSecondRun:
		// The retry has got as far as the interrupted run, so a later failure is the handler's own.
	case r.msg == nil && failure == nil:
		r.reportDropped()
	case errors.Is(failure, context.DeadlineExceeded):
		r.reportTimeout()
	case r.final.hasSecondRun:
		// The commit itself has failed, as for a deferred constraint. The first run's commit was never tried.
		r.noteSkipped("its commit has failed")
	case failure == nil || errors.Is(failure, delivery.ErrPaused):
		r.noteSkipped("its second run was paused, nacked or skipped as a duplicate")
	default:
		r.reportFailedRetry(failure)
	}
}

func (r *rehearsal) noteOverlap() {
	r.noteSkipped("it handles a message together with others, as in a batch; deliver one message at a time to rehearse it")
}

func (r *rehearsal) noteSkipped(reason string) {
	r.h.noteOnce("Rehearse skips handler %q, because %s", r.id.handler, reason)
}
