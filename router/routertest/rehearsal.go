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

// This file runs one delivery twice:
//
//  1. run passes the message to the application's middlewares, in a separate goroutine.
//  2. atCommit records the first run, and returns an error that rolls back its transaction.
//  3. insideMiddlewares drops that error, and ends the goroutine. Unlike an error or a panic, runtime.Goexit causes no
//     retry and fills no poison queue. It skips the code after a middleware's call of next. Deferred functions
//     do run, unlike in a crash, and a named error result is then nil.
//  4. run passes the message to the middlewares again. atCommit records the second run, and lets it commit.

// errInterrupted rolls back the first run. Only the library's inner stages receive it.
var errInterrupted = errors.New("routertest: Rehearse has interrupted the commit")

// rehearsal is one delivery that runs twice.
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
	msg            *message.Message // as the middlewares have last passed it on; nil if they have not in this phase
	first, second  runRecord
	afterDefers    snapshot // the committed data once the middlewares' deferred functions of the first run have run
	secondErr      error    // the latest error of the inner stages in the second run, which a middleware may hide
	hasSecondRun   bool     // second is set
	endedGoroutine bool     // insideMiddlewares has called runtime.Goexit
}

// phase is the progress of a rehearsal.
type phase int

const (
	inFirstRun phase = iota
	rollingBack
	inSecondRun
	committed // the second run has committed; any further run is another part of a split message
	abandoned // the runs cannot be compared, and the delivery continues as usual
)

// runRecord describes a run just before its commit.
type runRecord struct {
	key       inbox.Key
	logEnd    int      // the length of the broker's log; for the first run, after its deferred functions
	inside    snapshot // the data as the run's transaction sees it
	committed snapshot // the data without the writes of that transaction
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

	if returned := r.callInGoroutine(func() { produced, err = next(msg) }); !returned {
		if !r.hasEndedGoroutine() {
			runtime.Goexit() // the application has called it, for example through t.Fatal
		}

		r.recordDeferredEffects()
		asDelivered.Restore(msg)
		msg.SetContext(ctx)
		produced, err = next(msg)
	}

	r.conclude(produced, err)
	return produced, err
}

// recordDeferredEffects records what the middlewares' deferred functions have done, which belongs to the first run.
func (r *rehearsal) recordDeferredEffects() {
	r.mu.Lock()
	defer r.mu.Unlock()

	r.first.logEnd = len(r.h.broker.publications())
	r.afterDefers = r.readCommittedOrAbandon()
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

// obstacleToGoexit returns why runtime.Goexit would break a middleware on the call stack, or "".
func obstacleToGoexit() string {
	// A half-open breaker would wait for the result of its trial, and reject all messages indefinitely.
	if introspect.InCircuitBreaker() {
		return "a circuit breaker of package gobreaker needs the result of each call"
	}

	if !introspect.InRehearsal() {
		return "one of them waits for the handler in another goroutine"
	}

	return ""
}

// insideMiddlewares implements [delivery.Rehearsal.InsideMiddlewares]. It hides the interruption from the middlewares.
func (r *rehearsal) insideMiddlewares(msg *message.Message, next message.HandlerFunc) ([]*message.Message, error) {
	r.mu.Lock()
	r.msg = msg
	r.mu.Unlock()

	produced, err := next(msg)
	if interrupted := r.endRun(err); !interrupted {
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

func (r *rehearsal) hasEndedGoroutine() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.endedGoroutine
}

// endRun advances the phase after the inner stages have returned err. It reports whether atCommit has interrupted them.
func (r *rehearsal) endRun(err error) (interrupted bool) {
	r.mu.Lock()
	defer r.mu.Unlock()

	if r.phase == inSecondRun {
		r.secondErr = err
		if r.hasSecondRun && err == nil {
			r.phase = committed
		}
	}
	if r.phase != rollingBack {
		return false
	}

	r.phase = inSecondRun
	r.msg = nil
	r.hasSecondRun = false

	// The transaction has ended, so none of its locks can block this read.
	r.first.committed = r.readCommittedOrAbandon()
	r.afterDefers = r.first.committed // stays if only the handler runs again

	return true
}

// atCommit implements [delivery.Rehearsal.AtCommit].
func (r *rehearsal) atCommit(ctx context.Context, key inbox.Key) error {
	r.mu.Lock()
	defer r.mu.Unlock()

	// A canceled or nacked run is about to fail, and the rehearsal must not hide that.
	if r.msg == nil || ctx.Err() != nil || isClosed(r.msg.Nacked()) {
		return nil
	}
	if r.overlaps.Load() {
		return nil
	}

	var interruption error
	switch r.phase {
	case inFirstRun:
		interruption = r.interruptFirstRun(ctx, key)
	case inSecondRun:
		r.recordSecondRun(ctx, key)
	case rollingBack, committed, abandoned:
		return nil
	}

	// The deadline has passed during the reads, which may therefore be incomplete.
	if errors.Is(ctx.Err(), context.DeadlineExceeded) {
		r.reportTimeout()
		r.phase = abandoned
		return nil
	}

	return interruption
}

// interruptFirstRun records the first run, and returns errInterrupted unless the transaction is unusable.
func (r *rehearsal) interruptFirstRun(ctx context.Context, key inbox.Key) error {
	inside, err := r.h.readInTransaction(ctx, r.before.tables, r.before.outboxStart)
	if err != nil {
		r.abandonUnusable(err)
		return nil
	}

	r.first = runRecord{key: key, logEnd: len(r.h.broker.publications()), inside: inside}
	r.phase = rollingBack
	return errInterrupted
}

// recordSecondRun records the second run. It is called again if a conflict repeats that run.
func (r *rehearsal) recordSecondRun(ctx context.Context, key inbox.Key) {
	outside := r.readCommittedOrAbandon()
	if r.phase == abandoned {
		return
	}

	// The handler's timeout is running, so read only the tables in which a write can be missing.
	inside, err := r.h.readInTransaction(ctx, r.rolledBackTables(), r.before.outboxStart)
	if err != nil {
		r.abandonUnusable(err)
		return
	}

	r.second = runRecord{key: key, logEnd: len(r.h.broker.publications()), inside: inside, committed: outside}
	r.hasSecondRun = true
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

	failure := cmp.Or(r.secondErr, err)

	switch {
	case r.overlaps.Load():
		r.noteOverlap()
	case r.phase == committed:
		r.compareRuns()
		if err == nil {
			r.checkReturnedMessages(produced)
		}
	case r.phase != inSecondRun || r.h.ctx.Err() != nil:
		// There was no commit to interrupt, the rehearsal was abandoned, or the test has ended.
	case r.msg == nil && failure == nil:
		r.reportDropped()
	case errors.Is(failure, context.DeadlineExceeded):
		r.reportTimeout()
	case r.hasSecondRun:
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
