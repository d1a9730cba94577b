package ambient

import (
	"context"
	"database/sql"
	"errors"

	"github.com/watermill-inbox/watermill-inbox/internal/base/introspect"
	"github.com/watermill-inbox/watermill-inbox/internal/conn/txmark"
)

// This file keeps a virtual connection in one database session while database/sql has checked it out.
// The application may hold it as a *sql.Conn, and rely on that session's settings and locks.

// checkout is the state of a virtualConn until it returns to its pool.
type checkout struct {
	pinned             *sql.Conn // the real connection, once a call outside a unit of work has needed one
	slot               slot      // held against the limit of SetMaxOpenConns
	firstScope         Scope     // of the first statement
	hasFirstScope      bool      // firstScope is set
	hasSecondStatement bool      // a second statement has followed, so the caller has a *sql.Conn
	inUnit             bool      // the context of the checkout has a transaction
	prepared           bool      // a statement was prepared, possibly on a *sql.Conn
	mustDiscard        bool      // the session must not be reused

	// In a dry run: whether the caller is known to hold a *sql.Conn, and whether that has been logged.
	onSQLConn, loggedSQLConn bool // set by observeConn
}

var errMoved = errors.New("uow: the call would move a *sql.Conn to another database session, without its settings and locks; " +
	"open and close the Conn inside the handler or Do callback and pass that context to every call, or pass uow.Detach(ctx) to every call to commit separately")

// route returns the scope of a call, which is where it runs. The first statement of a checkout binds c to that scope's
// database session, and route rejects a later statement that belongs elsewhere. The statements of an open transaction
// stay in it, whatever their context carries.
func (c *virtualConn) route(ctx context.Context) (Scope, error) {
	if c.inTransaction() {
		scope := c.savepoint
		scope.Observer = c.txObserver.Inside(ctx)
		return scope, nil
	}

	scope, err := c.db.router.Find(ctx)
	c.observeConn(ctx, scope)

	// A rejected call may have been meant to free a lock or reset a setting, so the session must not be reused.
	if err != nil {
		scope, err = c.db.router.reject(ctx, err)
		if err != nil {
			c.markForDiscard()
		}
		return scope, err
	}
	if c.changesSession(scope) {
		refusal := Refuse(errMoved).enforce(ctx)
		c.markForDiscard()
		return Scope{}, refusal
	}

	if !c.hasFirstScope {
		return scope, c.bindToScope(ctx, scope)
	}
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

	// A *sql.Conn that was opened without the context of the unit of work can outlive the transaction.
	// It can then neither reset nor discard the session.
	mayOutliveTx := scope.Session != nil && !c.inUnit
	if mayOutliveTx && !c.db.router.LogOnly {
		scope.Tx.Discard()
	}

	return nil
}

// takeSlot waits until the connection limit admits c. It never waits while c has a real connection,
// because the holders of the slots may need that connection.
func (c *virtualConn) takeSlot(ctx context.Context) (err error) {
	if c.slot == nil && c.pinned == nil {
		c.slot, err = c.db.limit.statements.acquire(ctx)
	}
	return err
}

// observeConn lets a dry run warn about the first call that a unit of work makes on a *sql.Conn. Applications use a
// Conn for session locks, and such a lock would be released before the handler's writes commit. That also applies to a
// detached call, so it is logged too.
func (c *virtualConn) observeConn(ctx context.Context, scope Scope) {
	if !c.db.router.DryRun || c.loggedSQLConn {
		return
	}

	c.onSQLConn = c.onSQLConn || introspect.OnSQLConn()
	if !c.onSQLConn {
		return
	}

	if inUnit, _ := introspect.Enclosing(); inUnit || scope.Observer != nil {
		c.loggedSQLConn = true
		c.db.router.Log.once(ctx, logConn, introspect.CallSite(), nil)
	}
}

// changesSession reports whether a statement in scope would leave the session of the earlier statements.
// LogOnly refuses nothing, so it ignores that.
func (c *virtualConn) changesSession(scope Scope) bool {
	return c.hasFirstScope && scope.Session != c.firstScope.Session && !c.db.router.LogOnly
}

// markForDiscard keeps the real connection from returning to the pool.
func (c *virtualConn) markForDiscard() {
	c.mustDiscard = true
	if c.firstScope.Session != nil {
		c.firstScope.Tx.Discard()
	}
}

// IsValid ends the checkout. It is the only call that database/sql makes when a connection returns to its pool.
func (c *virtualConn) IsValid() bool {
	c.release()
	return true
}

// ResetSession begins a checkout, and records whether its context has a transaction. database/sql calls it before it
// reuses a connection. It also takes over a limit that the application has set on the ambient database; see [limit].
func (c *virtualConn) ResetSession(ctx context.Context) error {
	_, c.inUnit = ctx.Value(txmark.Carried{}).(Carrier)
	if db := c.db; db.virtual.Stats().MaxOpenConnections > 0 { // database/sql does not report a new limit
		db.router.Log.once(ctx, logLimitMisplaced, "", nil)
		if !db.router.DryRun {
			db.limit.takeFrom(db.virtual)
		}
	}
	return nil
}

// Close discards the real connection, if c still has one. Normally IsValid has already released it, and Close does
// nothing. Otherwise the caller has discarded c with driver.ErrBadConn, and expects its database session to end.
func (c *virtualConn) Close() error {
	c.markForDiscard()
	c.release()
	return nil
}

// release gives up the real connection and the slot, and resets c for its next checkout.
func (c *virtualConn) release() {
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
