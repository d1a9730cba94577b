package uow

import (
	"context"
	"database/sql"
	"fmt"
	"reflect"
	"sync"
	"sync/atomic"

	"github.com/jmoiron/sqlx"

	"github.com/watermill-inbox/watermill-inbox/internal/ambient"
	"github.com/watermill-inbox/watermill-inbox/internal/base/introspect"
	"github.com/watermill-inbox/watermill-inbox/internal/conn/txmark"
	"github.com/watermill-inbox/watermill-inbox/internal/connpool"
)

// tx is the state of a transaction that a context carries.
type tx struct {
	work           *UnitOfWork
	conn           Conn
	storeConn      Conn           // conn with schema-qualified table names, or nil; see KeepTables
	firstStoreConn qualifyingConn // backs the first value of stores
	joined         bool
	slot           *connpool.Request // nil unless this is a handler transaction
	// request is like slot, but is also set if the transaction is joined or lent.
	request *connpool.Request
	level   sql.IsolationLevel // LevelDefault if the server or the transaction's owner chose it
	// ownedByTransport is set if the transaction belongs to a transport, such as a watermill-sql
	// subscriber, which may deliver several messages in it.
	ownedByTransport bool
	shared           *tx                             // set if this is one handler's use of a shared transaction; see [Lend]
	lostContextSite  string                          // the call site of Do, if it had lost the context of an enclosing unit of work
	contextRefusal   atomic.Pointer[ambient.Refusal] // a call with this transaction's context was refused
	ambientSession   atomic.Pointer[ambient.Session] // see session
	openSavepoints   atomic.Int32                    // number of open savepoints
	transfers        atomic.Int32                    // see ambient.Unit
	done             atomic.Bool                     // ended; contexts that outlive it can no longer use it

	mu         sync.Mutex
	hooks      []hook
	oneHook    [1]hook // backs hooks, because most transactions have one
	confirm    func(context.Context) (bool, error)
	brokenErr  error // BEGIN or a rollback to a savepoint failed; must not commit
	partialErr error // a multi-step statement failed midway; must not commit until a savepoint undoes it
}

// hook is a callback of [AfterCommit] or [UnitOfWork.AfterEnd].
type hook interface{ ended(committed bool) }

type (
	endHook    func(committed bool)
	commitHook func()
)

func (h endHook) ended(committed bool) { h(committed) }

func (h commitHook) ended(committed bool) {
	if committed {
		h()
	}
}

type contextKey = txmark.Carried

// carriedTx is a linked list of the transactions in a context, innermost first. A transaction can
// appear twice: nesting Do calls for databases A, B and A again lists A's transaction twice.
type carriedTx struct {
	tx        *tx
	outer     *carriedTx
	savepoint *ambient.Savepoint // of the nested Do or Join, if tx has a session
}

// savepointOf returns the savepoint of t to which the context belongs, or nil.
func (c *carriedTx) savepointOf(t *tx) *ambient.Savepoint {
	for ; c != nil; c = c.outer {
		if c.tx.root() == t.root() {
			return c.savepoint
		}
	}
	return nil
}

// Fail implements [ambient.Carrier].
func (c *carriedTx) Fail(refusal *ambient.Refusal) { c.tx.contextRefusal.Store(refusal) }

// HasOpen implements [ambient.Carrier].
func (c *carriedTx) HasOpen() bool { return c != nil && !c.tx.done.Load() }

func carriedBy(ctx context.Context) *carriedTx {
	c, _ := ctx.Value(contextKey{}).(*carriedTx)
	return c
}

// carrierContext is a context that carries transactions.
type carrierContext struct {
	context.Context
	carried carriedTx
}

func (c *carrierContext) Value(key any) any {
	if _, ok := key.(contextKey); ok {
		return &c.carried
	}
	return c.Context.Value(key)
}

// carry returns ctx with t as the innermost transaction.
func carry(ctx context.Context, t *tx) context.Context {
	outer := carriedBy(ctx)
	if outer != nil && outer.tx == t {
		return ctx
	}
	return &carrierContext{
		Context: ctx,
		carried: carriedTx{tx: t, outer: outer, savepoint: outer.savepointOf(t)},
	}
}

func innermost(ctx context.Context) *tx {
	if c := carriedBy(ctx); c != nil {
		return c.tx
	}
	return nil
}

// find returns the transaction of this unit of work that ctx carries, or nil.
func (w *UnitOfWork) find(ctx context.Context) *tx {
	for c := carriedBy(ctx); c != nil; c = c.outer {
		if c.tx.work == w {
			return c.tx
		}
	}
	return nil
}

// StoreConn is the variant of [UnitOfWork.Conn] that the stores use. On PostgreSQL, the returned
// Conn qualifies the library's table names with the schemas recorded by [UnitOfWork.KeepTables]. On
// MySQL, it runs statements that consist of several SQL steps; see [dialect.Dialect.Stepwise].
func (w *UnitOfWork) StoreConn(ctx context.Context) (Conn, error) {
	t, err := w.findOpen(ctx)
	if err != nil {
		return nil, err
	}

	txmark.NoteUse(ctx)

	conn := t.conn
	if w.steps != nil {
		conn = stepwiseConn{Conn: conn, steps: w.steps, tx: t}
	} else if t.storeConn != nil {
		conn = t.storeConn
	}

	return t.inTurn(conn, ambient.Write), nil
}

// Conn returns the transaction of this unit of work that ctx carries. It returns [ErrNoTransaction]
// if there is none, even if ctx carries a transaction of another unit of work.
func (w *UnitOfWork) Conn(ctx context.Context) (Conn, error) {
	t, err := w.findOpen(ctx)
	if err != nil {
		return nil, err
	}
	txmark.NoteUse(ctx)

	return t.inTurn(t.conn, ambient.Write), nil
}

// findOpen is like find, but returns an error unless the transaction is open.
func (w *UnitOfWork) findOpen(ctx context.Context) (*tx, error) {
	if t := w.find(ctx); t != nil {
		if t.done.Load() {
			return nil, errUsedAfterEnd
		}
		return t, nil
	}

	if innermost(ctx) != nil {
		return nil, fmt.Errorf("%w for this database: the transaction in the context belongs to another unit of work", ErrNoTransaction)
	}

	return nil, errNoTxInContext
}

// Detach returns a context derived from ctx that carries no transaction. Use it for work that must
// not join the transaction, such as handling a message that an in-process broker delivers with its
// publisher's context.
//
// The result also marks a separate write as deliberate: [Ambient] runs it on the pool, and no lost context is
// reported. A context without a transaction is marked too, if Detach is called in a unit of work or after
// Ambient or pgxuow.Guard.
//
// A goroutine that outlives a handler cannot use its transaction, and most transports cancel the
// message's context after the ack. Before starting such a goroutine, create its context with
// context.WithoutCancel(uow.Detach(msg.Context())).
func Detach(ctx context.Context) context.Context {
	// Without a use for the mark, ctx is returned unchanged. Earlier versions of package entuow rely on that.
	if ctx.Value(contextKey{}) == nil && !txmark.Required.Load() {
		if inUnit, _ := introspect.Enclosing(); !inUnit {
			return ctx
		}
	}
	return txmark.Separate(ctx)
}

// Attach returns a context derived from ctx that carries the transactions of from. It lets several
// messages use one transaction while each keeps its own context values.
func Attach(ctx, from context.Context) context.Context {
	return context.WithValue(ctx, contextKey{}, carriedBy(from))
}

// Tx returns the driver's transaction that ctx carries. T is *sql.Tx, *sqlx.Tx or pgx.Tx, depending
// on the driver of the unit of work. If units of work of several databases are nested, Tx returns
// the innermost transaction.
//
// Do not commit or roll back the transaction; [UnitOfWork.Do] does that. Tx is not safe for
// concurrent use, because it may send a deferred BEGIN.
func Tx[T any](ctx context.Context) (T, error) {
	var zero T
	t := innermost(ctx)
	if t == nil {
		return zero, errNoTxInContext
	}
	if t.shared != nil && t.done.Load() { // the shared transaction is still open, but this handler's turn is over
		return zero, errUsedAfterEnd
	}

	txmark.NoteUse(ctx)

	native, err := t.native(ctx)
	if err != nil {
		return zero, err
	}

	if want, ok := native.(T); ok {
		return want, nil
	}

	if extended, ok := native.(*sqlx.Tx); ok {
		if want, ok := any(extended.Tx).(T); ok {
			return want, nil
		}
	}

	return zero, fmt.Errorf("%w: requested %s, but the context carries %T; request the type that the unit of work provides: *sql.Tx for uow.SQL, *sqlx.Tx for uow.SQLX, or pgx.Tx for pgxuow.Pool", ErrWrongType, reflect.TypeFor[T](), native)
}

// AfterCommit registers fn to run after the transaction in ctx commits. fn does not run if the
// transaction, or the savepoint in which fn was registered, is rolled back.
//
// fn runs in the goroutine that called [UnitOfWork.Do] or [Loan.Settle]. The transaction has ended
// by then, so fn must use [Detach](ctx) instead of ctx.
//
// AfterCommit returns [ErrJoined] in a joined transaction, and [ErrNoTransaction] if ctx carries no
// transaction.
func AfterCommit(ctx context.Context, fn func()) error {
	return innermost(ctx).afterEnd(ctx, commitHook(fn))
}

// AfterEnd registers fn to run once, with true after a commit or with false after a rollback. If
// the savepoint in which fn was registered is rolled back, fn runs at that point, with false.
//
// AfterEnd is intended for stores. It uses the transaction of this unit of work, whereas
// [AfterCommit] uses the innermost transaction. It returns the same errors as AfterCommit.
func (w *UnitOfWork) AfterEnd(ctx context.Context, fn func(committed bool)) error {
	return w.find(ctx).afterEnd(ctx, endHook(fn))
}

func (t *tx) afterEnd(ctx context.Context, h hook) error {
	switch {
	case t == nil:
		return ErrNoTransaction
	case t.joined:
		return ErrJoined
	case t.done.Load():
		return errUsedAfterEnd
	}

	txmark.NoteEffect(ctx)

	if t.session() == nil {
		t.addHook(h)
		return nil
	}

	// A rollback to a savepoint drops the hooks that were added since it began. Wait for the savepoints
	// of other goroutines to end, so that their rollback cannot drop h.
	t.scope(ctx).Await(func() { t.addHook(h) })
	return nil
}

func (t *tx) addHook(h hook) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.hooks == nil {
		t.hooks = t.oneHook[:0]
	}
	t.hooks = append(t.hooks, h)
}

// Confirm registers fn to report whether the transaction committed, in case code inside the unit of
// work commits or rolls it back directly. [UnitOfWork.Do] then calls fn with a context that carries
// no transaction. If fn reports a commit, Do does not return [ErrEnded].
//
// Without a registered function, ending the transaction directly is always an error. A later call
// to Confirm replaces the earlier function.
func Confirm(ctx context.Context, fn func(ctx context.Context) (committed bool, err error)) error {
	t := innermost(ctx)
	if t == nil {
		return ErrNoTransaction
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.confirm = fn
	return nil
}

// finish marks the transaction as ended, and calls the callbacks that AfterCommit and AfterEnd
// registered.
func (t *tx) finish(committed bool) {
	t.done.Store(true)
	t.slot.Release() // a callback may wait for another handler
	t.runHooksFrom(0, committed)
}

// runHooksFrom removes the hooks from index mark onward, and runs them.
func (t *tx) runHooksFrom(mark int, committed bool) {
	due := t.takeHooks(mark)
	runHooks(due, committed)
}

func (t *tx) takeHooks(mark int) []hook {
	t.mu.Lock()
	defer t.mu.Unlock()
	mark = min(mark, len(t.hooks)) // the hooks are gone if the transaction ended before a nested Do did
	due := t.hooks[mark:]
	t.hooks = t.hooks[:mark:mark]
	return due
}

// runHooks runs hooks in reverse order. It defers the remaining ones, so that they still run if a hook panics.
func runHooks(hooks []hook, committed bool) {
	if len(hooks) == 0 {
		return
	}

	last := len(hooks) - 1
	defer runHooks(hooks[:last], committed)
	hooks[last].ended(committed)
}

func (t *tx) hookCount() int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.hooks)
}
