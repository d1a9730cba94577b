package uow

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/db/connpool"
	"github.com/watermill-inbox/watermill-inbox/internal/introspect"
	"github.com/watermill-inbox/watermill-inbox/internal/testhook"
	"github.com/watermill-inbox/watermill-inbox/internal/timeutil"
)

// This file has the life of a transaction that Do begins: begin, run the callback, then commit or roll back.
//
// A transaction has a session only if its pool has an ambient database, through which several goroutines can share it;
// see session.go. The calls on t.session() do nothing without one. FinishCallback waits for a running statement, and
// reports whether the transaction may commit. WithConflict and Explain add to an error the failure that the session has
// recorded, which the callback may have dropped.
//
// A slot is a handler's share of the pool. The pool's gate limits the slots, so that connections stay free for other
// queries. Only a handler's transaction has one; the calls on a nil t.poolSlot do nothing.

// cleanupTimeout limits operations that must run even if the caller's context is canceled, such as a rollback. For a
// commit, the timeout starts at the cancellation. Only pgx applies the timeout to commits and rollbacks; package
// halfopen limits those of the other drivers.
const cleanupTimeout = 5 * time.Second

// The outcomes that the hooks of [AfterCommit] and [internalAPI.AfterEnd] receive.
const (
	wasCommitted = true
	notCommitted = false
)

// The arguments of [ambient.Session.FinishCallback]. After endSession, the session rejects all further calls.
const (
	endSession  = true
	keepSession = false
)

// Do calls fn in a transaction.
//
// If ctx already carries a transaction of this unit of work, fn runs in a savepoint of that
// transaction. Otherwise Do begins a new transaction, and commits it if fn returns nil and ctx has
// not been canceled.
//
// If fn returns an error or ctx is canceled, Do rolls back fn's writes and returns the cause. If fn
// panics or calls runtime.Goexit, Do rolls back and lets the panic or Goexit continue.
//
// If a handler with a transaction on the same pool calls Do without its own context, a retry would repeat fn's writes.
// Do then returns [ErrLostContext] without calling fn, and the handler fails even if it ignores that error. To commit
// separately, pass [Detach](ctx). With [ReadOnly] or in a [DryRun], Do only logs the event context_lost. Do cannot
// recognize such a call in another goroutine.
func (w *UnitOfWork) Do(ctx context.Context, fn func(ctx context.Context) error, opts ...Option) error {
	if err := w.Validate(); err != nil {
		return err
	}

	if t := w.findTx(ctx); t != nil {
		return t.doNested(ctx, fn, opts)
	}

	hasPlainParent := isPlainContext(ctx)
	var lostContextSite string
	if hasPlainParent {
		lostContextSite = w.siteOfLostDo()
	}

	for try := 0; ; try++ {
		t := w.newTx(opts, lostContextSite)
		t.hasPlainParent = hasPlainParent
		if err := w.checkSeparateTx(ctx, t.options); err != nil {
			return err
		}

		err := t.runAttempt(ctx, fn)
		if err == nil {
			return nil
		}

		// After a failover, the pool can still hold connections to the former primary, which now rejects writes.
		if !t.options.readOnly {
			w.renewIfReadOnly(ctx, err)
		}

		mayRetry := try < t.options.retries && w.Class(err) == dialect.Retryable
		if !mayRetry {
			return withContextError(ctx, err)
		}

		if waited := timeutil.SleepAfterConflict(ctx, try); !waited {
			return withContextError(ctx, err)
		}
	}
}

// doNested runs a nested Do in a savepoint of t. Only the option [At] applies. A savepoint cannot change the isolation
// level, so doNested rejects a transaction whose level is weaker than the requested one.
func (t *tx) doNested(ctx context.Context, fn func(context.Context) error, opts []Option) error {
	var o options
	for _, opt := range opts {
		opt(&o)
	}

	err := t.runInSavepoint(ctx, func(ctx context.Context) error {
		if o.hasIsolation {
			if err := t.checkIsolation(ctx, o.isolation); err != nil {
				return err
			}
		}
		return introspect.CallInSavepoint(ctx, fn) // adds the stack frame by which a publish without ctx is recognized
	})
	return withContextError(ctx, err)
}

// withContextError adds ctx.Err() to a non-nil err if ctx is canceled. Some drivers report a canceled
// statement only as a bad connection, which would hide the cause.
func withContextError(ctx context.Context, err error) error {
	if err == nil {
		return nil
	}

	// bun's driver sets the deadline on its socket, which can expire before the timer of ctx fires. Wait for that
	// timer, so that the timeout is not mistaken for a lost connection. Sleep returns as soon as ctx is canceled, so
	// it rarely waits the full second. If ctx.Done is nil, ctx is never canceled and there is no timer to wait for.
	deadline, hasDeadline := ctx.Deadline()
	pastDeadline := hasDeadline && time.Until(deadline) <= 0
	awaitsTimer := pastDeadline && ctx.Done() != nil
	if awaitsTimer && dialect.Connection(err) {
		timeutil.Sleep(ctx, time.Second)
	}

	if ctxErr := ctx.Err(); ctxErr != nil && !errors.Is(err, ctxErr) {
		return errors.Join(ctxErr, err)
	}

	return err
}

// ownTx is a transaction that Do begins. It holds the values that live as long as the transaction, so
// that they need only one allocation.
type ownTx struct {
	tx
	options   options
	deferred  deferredConn  // used if the driver is a [Pipeliner]
	carried   carriedTx     // holds the context of Do's function
	commitCtx commitContext // the context of the commit

	usesOverflowConn bool // the connection is outside the pool
}

// newTx returns the state for one attempt of Do. lostContextSite is the call site of a Do that lacks the context of its
// enclosing unit of work, or "". An ambient database rejects the calls in such a transaction.
func (w *UnitOfWork) newTx(opts []Option, lostContextSite string) *ownTx {
	t := new(ownTx)
	t.options.isolation = w.isolation

	for _, opt := range opts {
		opt(&t.options)
	}

	t.work = w
	t.level = t.options.isolation
	t.lostContextSite = lostContextSite
	return t
}

// runAttempt calls fn in the transaction. It rolls back in a deferred call instead of recovering, so a panic
// keeps its original stack trace.
func (t *ownTx) runAttempt(ctx context.Context, fn func(context.Context) error) error {
	inCallback := false
	defer func() {
		defer t.poolSlot.Release() // in case the transaction does not reach finish
		if t.usesOverflowConn {
			defer t.work.overflow.removeUser() // closes the connection outside the pool, unless others still use it
		}

		if inCallback { // fn has panicked or called runtime.Goexit
			// The panic takes precedence over the errors of both calls.
			var noCause error
			_ = t.session().FinishCallback(endSession)
			_ = t.abort(ctx, noCause)
		}
	}()

	if err := t.acquireAndBegin(ctx); err != nil {
		return err
	}

	t.carried = carriedTx{tx: &t.tx, outer: carriedBy(ctx)}
	callbackCtx := t.carried.addTo(ctx)

	inCallback = true
	err := t.runCallback(callbackCtx, fn)
	if err == nil {
		t.offerCommitToHarness(callbackCtx)
	}
	inCallback = false

	err = t.commitOrAbort(ctx, err)
	return t.session().Explain(err)
}

// offerCommitToHarness lets package routertest simulate a crash just before the commit. Like Do's function, it may call
// runtime.Goexit. A handler's transaction has another hook, and so saves the search of its context.
func (t *ownTx) offerCommitToHarness(ctx context.Context) {
	if t.handlerRequest != nil || t.options.readOnly {
		return
	}
	if step := testhook.In[testhook.Step](ctx); step != nil {
		step.BeforeCommit(ctx)
	}
}

// acquireAndBegin begins the transaction. If ctx is a [connpool.Request], which marks a handler's transaction, it first
// waits for a slot of the pool.
func (t *ownTx) acquireAndBegin(ctx context.Context) (err error) {
	if err := ctx.Err(); err != nil {
		return err
	}

	w := t.work
	if w.hasAmbient() {
		t.ensureSession()
	}

	driverCtx := ctx
	if request, ok := ctx.(*connpool.Request); ok {
		if err := w.gate.Acquire(request); err != nil {
			return err
		}
		t.poolSlot = request
		t.handlerRequest = request // identifies the handler in warnings about this transaction

		// The driver must not receive the request itself. A hook of the driver, such as a tracer, may pass its context
		// to another Do. That Do would see a Request, and wait for a second slot as if it began a handler's
		// transaction.
		driverCtx = request.Context
	}

	t.conn, err = t.beginOrOverflow(driverCtx)
	if err != nil {
		return w.beginError(ctx, err)
	}
	t.poolSlot.RecordBegin() // the gate's stall detector counts this as progress

	return nil
}

// commitOrAbort commits or rolls back. err is the result of Do's function.
func (t *ownTx) commitOrAbort(ctx context.Context, err error) error {
	// FinishCallback comes first, because it waits for a statement that another goroutine is still running.
	// That statement can still give a reason not to commit.
	sessionErr := t.session().FinishCallback(endSession)

	if err != nil {
		return t.abort(ctx, t.session().WithConflict(err))
	}
	if reason := t.reasonNotToCommit(ctx, sessionErr); reason != nil {
		return t.abort(ctx, t.session().WithConflict(reason))
	}

	return t.commit(ctx)
}

// reasonNotToCommit returns why the transaction must roll back although Do's function has succeeded, or nil. The
// function may have ignored an error. brokenErr records a failed BEGIN or a failed rollback to a savepoint, and
// partialStatementErr a store operation of which only some SQL statements were applied. sessionErr is the result of the
// session's FinishCallback.
func (t *ownTx) reasonNotToCommit(ctx context.Context, sessionErr error) error {
	if t.brokenErr != nil {
		return t.brokenErr
	}
	if t.partialStatementErr != nil {
		return t.partialStatementErr
	}
	if err := ctx.Err(); err != nil {
		return err
	}
	return sessionErr
}

// beginError wraps a failure to begin a transaction in an OpError, by which Class recognizes a database outage. A
// cancellation of ctx and a rejection by pgxuow.Guard are not failures of the database, so they stay unwrapped.
func (w *UnitOfWork) beginError(ctx context.Context, err error) error {
	if errors.Is(err, ctx.Err()) || errors.Is(err, ErrLostContext) {
		return err
	}
	return &OpError{Op: "begin", Err: err, Work: w}
}

// commit commits the transaction and runs its hooks. A cancellation of ctx interrupts it only after a
// delay, because the outcome of an interrupted commit is unknown; see [commitContext].
func (t *ownTx) commit(ctx context.Context) error {
	driverReturned := false
	defer func() {
		if !driverReturned { // release the locks if the driver panics
			_ = t.rollback(ctx)
			t.finish(notCommitted)
		}
	}()

	t.commitCtx.Context = ctx
	defer t.commitCtx.close()

	err := t.conn.Commit(&t.commitCtx)
	driverReturned = true

	if errors.Is(err, ErrEnded) { // the callback has ended the transaction directly
		var noCause error
		return t.resolveEndedByCallback(ctx, noCause)
	}
	if err != nil {
		t.finish(notCommitted)
		return &OpError{Op: "commit", Err: err, Work: t.work}
	}

	t.finish(wasCommitted)
	return nil
}

// abort rolls back the transaction and runs its hooks. It returns cause, together with any error of the rollback.
func (t *tx) abort(ctx context.Context, cause error) error {
	err := t.rollback(ctx)
	if errors.Is(err, ErrEnded) { // the callback has ended the transaction directly
		return t.resolveEndedByCallback(ctx, cause)
	}

	t.finish(notCommitted)
	if err != nil {
		return errors.Join(cause, &OpError{Op: "rollback", Err: err, Work: t.work})
	}

	return cause
}

// rollback sends ROLLBACK, even if ctx is canceled.
func (t *tx) rollback(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanupTimeout)
	defer cancel()
	return t.conn.Rollback(ctx)
}

// resolveEndedByCallback determines the result of Do or Join when the callback has committed or rolled back the
// transaction directly. cause is the error that the callback returned. The result also contains [ErrEnded], unless the
// function registered with [internalAPI.Confirm] reports a commit.
//
// It also marks the transaction as ended and runs its hooks. Without such a confirmation, the hooks are told that the
// transaction did not commit.
func (t *tx) resolveEndedByCallback(ctx context.Context, cause error) error {
	if t.confirmCommit == nil {
		t.finish(notCommitted)
		return errors.Join(cause, errEndedByCallback)
	}

	// confirmCommit must run outside the transaction that has ended, and even if ctx is canceled.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(Detach(ctx)), cleanupTimeout)
	defer cancel()

	committed, err := t.confirmCommit(ctx)
	if err != nil {
		t.finish(notCommitted)
		return errors.Join(cause, errEndedByCallback, err)
	}

	t.finish(committed)
	if committed {
		return cause
	}

	return errors.Join(cause, fmt.Errorf("%w (it was rolled back)", errEndedByCallback))
}
