package ambient

import (
	"context"
	"database/sql"
	"errors"

	"github.com/watermill-inbox/watermill-inbox/internal/base/introspect"
	"github.com/watermill-inbox/watermill-inbox/internal/conn/txmark"
)

// This file keeps a virtual connection in one database session while database/sql has checked it out.

// checkout is the state of a conn until it returns to its pool.
type checkout struct {
	pinned   *sql.Conn
	slot     slot
	home     Scope // of the first statement
	used     bool  // home is set
	reused   bool  // a second statement has followed, so the caller has a *sql.Conn
	inUnit   bool  // the context of the checkout has a transaction
	prepared bool  // a statement was prepared, possibly on a *sql.Conn
	spoiled  bool  // the session must not be reused

	explicit, reported bool // see observeConn
}

var errMoved = errors.New("uow: the call would move a *sql.Conn to another database session, without its settings and locks; " +
	"open and close the Conn inside the handler or Do callback and pass that context to every call, or pass uow.Detach(ctx) to every call to commit separately")

// route returns the scope of a call. The statements of an open transaction ignore their context.
func (c *conn) route(ctx context.Context) (Scope, error) {
	if c.inTransaction() {
		scope := c.savepoint
		scope.Observer = c.begun.Inside(ctx)
		return scope, nil
	}

	scope, err := c.db.router.Find(ctx)
	c.observeConn(ctx, scope)

	// A rejected call may have been meant to free a lock or reset a setting, so the session must not be reused.
	if err != nil {
		scope, err = c.db.router.reject(ctx, err)
		if err != nil {
			c.spoil()
		}
		return scope, err
	}
	if c.moves(scope) {
		refusal := Refuse(errMoved).enforce(ctx)
		c.spoil()
		return Scope{}, refusal
	}

	if !c.used {
		return scope, c.settleIn(ctx, scope)
	}
	c.reused = true
	return scope, nil
}

// settleIn records the scope of the first statement.
func (c *conn) settleIn(ctx context.Context, scope Scope) error {
	if err := c.takeSlot(ctx); err != nil {
		return err
	}

	c.home = scope
	c.used = true

	// A *sql.Conn that was opened without the context of the unit of work can outlive the transaction.
	// It can then neither reset nor discard the session.
	mayOutliveTx := scope.Session != nil && !c.inUnit
	if mayOutliveTx && !c.db.router.LogOnly {
		scope.Tx.Discard()
	}

	return nil
}

// takeSlot never waits while c has a real connection, which the holders of the slots may need.
func (c *conn) takeSlot(ctx context.Context) (err error) {
	if c.slot == nil && c.pinned == nil {
		c.slot, err = c.db.limit.statements.acquire(ctx)
	}
	return err
}

// observeConn lets a dry run log the first call that a unit of work makes on a *sql.Conn. That includes a
// detached call, because its lock would end before the commit too.
func (c *conn) observeConn(ctx context.Context, scope Scope) {
	if !c.db.router.DryRun || c.reported {
		return
	}

	c.explicit = c.explicit || introspect.OnSQLConn()
	if !c.explicit {
		return
	}

	if inUnit, _ := introspect.Enclosing(); inUnit || scope.Observer != nil {
		c.reported = true
		c.db.router.Log.once(ctx, logConn, introspect.CallSite(), nil)
	}
}

// moves reports whether a statement in scope would leave the session of the earlier statements.
// LogOnly refuses nothing, so it ignores that.
func (c *conn) moves(scope Scope) bool {
	return c.used && scope.Session != c.home.Session && !c.db.router.LogOnly
}

// spoil keeps the real connection from returning to the pool.
func (c *conn) spoil() {
	c.spoiled = true
	if c.home.Session != nil {
		c.home.Tx.Discard()
	}
}

// IsValid is the only call that database/sql makes when the connection returns to its pool.
func (c *conn) IsValid() bool {
	c.release()
	return true
}

// ResetSession begins a checkout.
func (c *conn) ResetSession(ctx context.Context) error {
	_, c.inUnit = ctx.Value(txmark.Carried{}).(Carrier)
	if db := c.db; db.virtual.Stats().MaxOpenConnections > 0 { // database/sql does not report a new limit
		db.router.Log.once(ctx, logLimitMisplaced, "", nil)
		if !db.router.DryRun {
			db.limit.takeFrom(db.virtual)
		}
	}
	return nil
}

// Close follows IsValid, unless the caller has discarded the connection with driver.ErrBadConn.
func (c *conn) Close() error {
	c.spoil()
	c.release()
	return nil
}

func (c *conn) release() {
	c.unbind()

	if c.pinned != nil {
		if c.spoiled {
			discard(c.pinned)
		} else {
			_ = c.pinned.Close() // fails only if the connection was discarded
		}
	}

	c.slot.release()
	c.checkout = checkout{}
}
