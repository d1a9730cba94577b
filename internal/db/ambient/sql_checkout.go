package ambient

import (
	"context"
	"database/sql"
	"errors"

	"github.com/watermill-inbox/watermill-inbox/internal/db/txmark"
	"github.com/watermill-inbox/watermill-inbox/internal/introspect"
)

// This file keeps a virtual connection in one database session while database/sql has checked it out.
// The application may hold it as a *sql.Conn, and rely on that session's settings and locks.
//
// "Session" here means the server's state for one real connection. The field Scope.Session only identifies it: each
// unit of work has its own value, and nil stands for the pool. In a dry run (uow.DryRun), every call runs on the pool,
// and the library only logs what would differ.

// checkout is the state of a virtualConn until it returns to its pool.
type checkout struct {
	pinned             *sql.Conn // the real connection, once a call outside a unit of work has needed one
	slot               slot      // held against the limit of SetMaxOpenConns
	firstScope         Scope     // where the first statement ran
	hasFirstScope      bool      // firstScope is set
	hasSecondStatement bool      // a second statement has followed, so the caller has a *sql.Conn
	checkedOutInUnit   bool      // the connection was checked out with the context of a unit of work
	hasPrepared        bool      // Prepare was called, so later prepared statements avoid the shared pool
	mustDiscard        bool      // the session must not be reused

	// In a dry run: whether the caller is known to hold a *sql.Conn, and whether that has been logged.
	heldAsSQLConn, loggedSQLConn bool // set by warnOfSQLConn
}

var errConnWouldMove = errors.New("uow: the call would move a *sql.Conn to another database session, without its settings and locks; " +
	"open and close the Conn inside the handler or Do callback and pass that context to every call, or pass uow.Detach(ctx) to every call to commit separately")

// route returns the scope of a call, which is where it runs. The first statement of a checkout binds c to that scope's
// database session, and route rejects a later statement that belongs elsewhere. The statements of an open transaction
// stay in it, whatever their context carries.
func (c *virtualConn) route(ctx context.Context) (Scope, error) {
	if c.inTransaction() {
		// c.savepointScope is the zero Scope if the transaction is a real one, outside a unit of work.
		scope := c.savepointScope
		scope.Observer = c.txObserver.ForCallInTx(ctx)
		return scope, nil
	}

	scope, err := c.connector.router.Find(ctx)
	c.warnOfSQLConn(ctx, scope)

	// Find fails if, for example, a call inside a unit of work lacks its context. handleFindError logs that, and either
	// fails the call and its unit of work, or, with DryRun, lets the call run on the pool.
	//
	// A rejected call may have been meant to free a lock or reset a setting, so the session must not be reused.
	if err != nil {
		scope, err = c.connector.router.handleFindError(ctx, err)
		if err != nil {
			c.markForDiscard()
		}
		return scope, err
	}
	if c.wouldChangeConnection(scope) {
		// The unit of work must fail too, in case the caller ignores the error.
		rejection := NewRejection(errConnWouldMove)
		rejection.FailUnitsOfWork(ctx)
		c.markForDiscard()
		return Scope{}, rejection
	}

	if !c.hasFirstScope {
		return scope, c.bindToScope(ctx, scope)
	}

	// From now on, a statement that fails in a broken transaction causes the real connection to be discarded.
	c.hasSecondStatement = true
	return scope, nil
}

// bindToScope waits for the connection limit, and records the scope of the first statement. If c could outlive that
// scope's transaction, it also has the transaction's connection closed at the end, so that no session lock or setting
// reaches the pool's next user.
func (c *virtualConn) bindToScope(ctx context.Context, scope Scope) error {
	if err := c.takeSlot(ctx); err != nil {
		return err
	}

	c.firstScope = scope
	c.hasFirstScope = true

	// Suppose that the application opens a *sql.Conn outside a unit of work, and takes a session lock through it inside
	// one. The lock belongs to the transaction's connection, which returns to the pool at the commit. By the time the
	// application unlocks or closes the Conn, it can no longer reach that connection.
	mayOutliveTx := scope.Session != nil && !c.checkedOutInUnit
	if mayOutliveTx {
		scope.Tx.Discard()
	}

	return nil
}

// takeSlot waits until the connection limit admits c, and stores the slot in c. It skips the wait if c already has a
// real connection. The holders of the slots may be waiting for that connection, so the wait could deadlock.
func (c *virtualConn) takeSlot(ctx context.Context) (err error) {
	if c.slot == nil && c.pinned == nil {
		c.slot, err = c.connector.limit.statements.acquire(ctx)
	}
	return err
}

// warnOfSQLConn lets a dry run warn about the first call that a unit of work makes on a *sql.Conn. Applications use a
// Conn for session locks, and such a lock would be released before the handler's writes commit. The same holds for a
// call with a context from uow.Detach, so the call stack is checked for a unit of work too.
func (c *virtualConn) warnOfSQLConn(ctx context.Context, scope Scope) {
	if !c.connector.router.DryRun || c.loggedSQLConn {
		return
	}

	c.heldAsSQLConn = c.heldAsSQLConn || introspect.OnSQLConn()
	if !c.heldAsSQLConn {
		return
	}

	if introspect.InUnitOfWork() || scope.Observer != nil {
		c.loggedSQLConn = true
		c.connector.router.Log.warnOnce(ctx, logConn, introspect.CallSite(), nil)
	}
}

// wouldChangeConnection reports whether a statement in scope would leave the session of the earlier statements.
func (c *virtualConn) wouldChangeConnection(scope Scope) bool {
	return c.hasFirstScope && scope.Session != c.firstScope.Session
}

// markForDiscard arranges for the real connection to be closed instead of reused. That is the pinned connection at the
// end of the checkout, or the connection of the unit of work at the end of its transaction.
func (c *virtualConn) markForDiscard() {
	c.mustDiscard = true
	if c.firstScope.Session != nil {
		c.firstScope.Tx.Discard()
	}
}

// IsValid ends the checkout: it releases the real connection and the slot. It has that side effect because it is the
// only call that database/sql makes when a connection returns to its pool. c itself is always reusable.
func (c *virtualConn) IsValid() bool {
	c.endCheckout()
	return true
}

// ResetSession begins a checkout, and records whether its context has a transaction. database/sql calls it before it
// reuses a connection. It also takes over a limit that the application has set on the ambient database; see
// [connLimit].
func (c *virtualConn) ResetSession(ctx context.Context) error {
	_, c.checkedOutInUnit = ctx.Value(txmark.TransactionsKey{}).(Carrier)

	// database/sql does not tell a driver about SetMaxOpenConns, so each checkout looks for a limit. moveFrom moves the
	// limit to connector.limit, after which the statistics show none.
	connector := c.connector
	if connector.virtualDB.Stats().MaxOpenConnections > 0 {
		connector.router.Log.warnOnce(ctx, logLimitMisplaced, "", nil)
		if !connector.router.DryRun {
			connector.limit.moveFrom(connector.virtualDB)
		}
	}
	return nil
}

// Close discards the real connection, if c still has one. Normally IsValid has already released it, and Close does
// nothing. Otherwise the caller has discarded c with driver.ErrBadConn, and expects its database session to end.
func (c *virtualConn) Close() error {
	c.markForDiscard()
	c.endCheckout()
	return nil
}

// endCheckout gives up the real connection and the slot, and resets c for its next checkout.
func (c *virtualConn) endCheckout() {
	c.closeBoundStmts()

	if c.pinned != nil {
		if c.mustDiscard {
			discard(c.pinned)
		} else {
			_ = c.pinned.Close() // fails only if the connection was discarded
		}
	}

	c.slot.release()
	c.checkout = checkout{}
}
