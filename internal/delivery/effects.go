package delivery

import (
	"context"
	"sync"
	"sync/atomic"

	"github.com/watermill-inbox/watermill-inbox/internal/knownid"
)

// Effects records whether a run of the handler has done anything besides calling throttle.Intake, which stores the
// message for a throttled consumer. If that stored message becomes dead, the store deletes the inbox row of the
// intake's handler, so that the message can pass that handler again. That would repeat any other effect of the handler,
// so the row of a run with effects must be retained.
//
// A run has effects if it has output, registers an after-commit callback, or writes in its transaction; see
// [WriteWatch]. Any other use of the database with its context may be a write, and counts too. The exception is the
// function that the application passes to Intake to describe the message; see [Effects.InterceptDatabaseUse].
//
// Effects is the txmark.Observer of a delivery's context. All methods accept a nil receiver.
type Effects struct {
	mu             sync.Mutex
	handlerRunning bool // while it is false, any use of the database is the library's own
	hadEffect      bool
	lostByFailure  bool                          // see LostByFailure
	leased         bool                          // the handler has no transaction of the library
	writes         *WriteWatch                   // nil if every use of the transaction counts as an effect
	onDatabaseUse  func()                        // see InterceptDatabaseUse
	retainFuncs    []func(context.Context) error // see OnCommitWithEffects

	inRun       atomic.Bool  // see runningIn
	returnedNil atomic.Bool  // see [Delivery.RecordReturnedNil]
	sent        knownid.Sent // see SentByRun
}

// Effects returns the record of the handler's latest run. d may be nil.
func (d *Delivery) Effects() *Effects {
	if d == nil {
		return nil
	}
	return &d.effects
}

// Begin forgets the previous run's effects and registered functions, and starts recording. It is called directly before
// each run of the handler.
func (e *Effects) Begin() {
	e.withLock(func() {
		e.handlerRunning = true
		e.hadEffect = false
		e.writes = nil
		e.retainFuncs = nil
		e.sent.Reset()
		e.inRun.Store(true)
		e.returnedNil.Store(false)
	})
}

// WatchWrites makes w decide whether the run's uses of its transaction are effects. It is called after Begin. w may be
// nil.
func (e *Effects) WatchWrites(w *WriteWatch) {
	e.withLock(func() { e.writes = w })
}

// ExcludeWrites calls fn, an intake's own work, whose writes are no effect.
func (e *Effects) ExcludeWrites(fn func() error) error { return e.writeWatch().exclude(fn) }

func (e *Effects) writeWatch() (w *WriteWatch) {
	e.withLock(func() { w = e.writes })
	return w
}

// BeginLeased is like Begin, for a leased handler.
func (e *Effects) BeginLeased() {
	e.Begin()
	e.withLock(func() { e.leased = true })
}

// End stops recording when the handler has returned. hasOutput is set if it has returned messages, which are an effect.
func (e *Effects) End(hasOutput bool) {
	e.withLock(func() {
		e.handlerRunning = false
		e.hadEffect = e.hadEffect || hasOutput
		e.lostByFailure = e.lostByFailure || hasOutput
	})
}

// Any reports whether the run has had an effect so far.
func (e *Effects) Any() (found bool) {
	e.withLock(func() { found = e.hadEffect })
	return found || e.writeWatch().sawWrite()
}

// ForgetLostWork resets [Effects.LostByFailure]. It is called before the application's middlewares, which can run the
// handler several times and then swallow the last error.
func (e *Effects) ForgetLostWork() {
	e.withLock(func() { e.lostByFailure = false })
}

// LostByFailure reports whether a failure may discard work: a run has used its transaction, or has output or an
// after-commit callback. A read counts too, because the library cannot tell it from a write. The writes of a leased
// handler do not count, because they commit independently.
func (e *Effects) LostByFailure() (lost bool) {
	e.withLock(func() { lost = e.lostByFailure })
	return lost
}

// AddedEffect records an effect, such as an after-commit callback. It does nothing unless the handler is running,
// because the library's own work before and after the handler does not count. It implements txmark.Observer.
func (e *Effects) AddedEffect() {
	e.withLock(func() {
		if e.handlerRunning {
			e.hadEffect = true
			e.lostByFailure = true
		}
	})
}

// UsedDatabase records a use of the database with ctx. That is an effect unless the run's watch can check it for writes.
// During [Effects.InterceptDatabaseUse], it calls that method's onUse instead. It implements txmark.Observer.
func (e *Effects) UsedDatabase(ctx context.Context) {
	var (
		running bool
		onUse   func()
		writes  *WriteWatch
	)
	e.withLock(func() {
		running = e.handlerRunning
		onUse = e.onDatabaseUse
		writes = e.writes

		if running && !e.leased {
			e.lostByFailure = true
		}
	})

	switch {
	case onUse != nil:
		onUse()
	case !running: // the use is the library's own
	case writes.covers(ctx):
		writes.noteUse()
	default:
		e.withLock(func() { e.hadEffect = true })
	}
}

// InterceptDatabaseUse calls fn. During that call, a use of the database calls onUse instead of counting as an effect.
// throttle.Intake uses onUse to read the transaction's count of writes before the first statement of fn. The caller
// must compare that count with a later one, and call AddedEffect if fn has written.
func (e *Effects) InterceptDatabaseUse(onUse func(), fn func() error) error {
	e.withLock(func() { e.onDatabaseUse = onUse })
	defer e.withLock(func() { e.onDatabaseUse = nil })

	return fn()
}

// OnCommitWithEffects registers retain, which keeps the intake's inbox row from being deleted when the stored message
// becomes dead. [Effects.BeforeCommit] calls it if the run turns out to have effects. An intake cannot decide that
// itself, because the handler can still write or return messages after the intake has returned.
func (e *Effects) OnCommitWithEffects(retain func(context.Context) error) {
	e.withLock(func() { e.retainFuncs = append(e.retainFuncs, retain) })
}

// HasCommitFuncs reports whether the run has called [Effects.OnCommitWithEffects].
func (e *Effects) HasCommitFuncs() (found bool) {
	e.withLock(func() { found = len(e.retainFuncs) > 0 })
	return found
}

// BeforeCommit calls the functions from [Effects.OnCommitWithEffects] if the run has had an effect. It is called after
// End, in the transaction that marks the message as processed.
func (e *Effects) BeforeCommit(ctx context.Context) error {
	var due []func(context.Context) error
	e.withLock(func() { due = e.retainFuncs })
	if len(due) == 0 {
		return nil
	}

	// The last count of writes costs a statement, which a known effect makes unnecessary.
	if !e.Any() {
		e.writeWatch().finish()
	}
	if !e.Any() {
		return nil
	}

	for _, retain := range due {
		if err := retain(ctx); err != nil {
			return err
		}
	}

	return nil
}

// withLock calls fn while it holds the lock. It does nothing on a nil receiver.
func (e *Effects) withLock(fn func()) {
	if e == nil {
		return
	}

	e.mu.Lock()
	defer e.mu.Unlock()
	fn()
}
