package uow

import (
	"context"
	"database/sql"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/backend"
	"github.com/watermill-inbox/watermill-inbox/internal/db/ambient"
	"github.com/watermill-inbox/watermill-inbox/internal/db/connpool"
	"github.com/watermill-inbox/watermill-inbox/internal/db/engine"
	"github.com/watermill-inbox/watermill-inbox/internal/db/halfopen"
	"github.com/watermill-inbox/watermill-inbox/internal/db/notify"
	"github.com/watermill-inbox/watermill-inbox/internal/introspect"
	"github.com/watermill-inbox/watermill-inbox/internal/knownid"
)

// This file has operations that the library's other packages need, but that users must not call.

// backendHandle is embedded in UnitOfWork, which lets [backend.Of] reach its internalAPI.
type backendHandle = backend.Handle[internalAPI]

// internalAPI is the result of [backend.Of] for a unit of work, which must not be nil. Its methods are in the
// files of their subjects, or below.
type internalAPI struct{ work *UnitOfWork }

// Beginner returns the driver adapter.
func (a internalAPI) Beginner() Beginner { return a.work.beginner }

// AmbientRouter returns the value that decides whether each call of an ambient database runs in a transaction or on
// the pool. It also records, permanently, that the pool has such a database; see [UnitOfWork.registerAmbient].
func (a internalAPI) AmbientRouter(o ambient.Options) ambient.Router {
	return a.work.registerAmbient(o)
}

// Notifier returns nil if notifications are off.
func (a internalAPI) Notifier() *notify.Notifier { return a.work.notifier }

// Gate returns the state that all users of the pool share.
func (a internalAPI) Gate() *connpool.Gate { return a.work.gate }

// IsPrivate reports whether the database is a test's, from package testdb.
func (a internalAPI) IsPrivate() bool { return a.work.gate.Private.Load() != nil }

// IsIdle reports whether it is known that no row of the inbox or the outbox is due, so that a poll can be skipped. Only
// a private database knows that.
func (a internalAPI) IsIdle() bool {
	private := a.work.gate.Private.Load()
	if private == nil || a.work.dialect.Names() != dialect.SQLite.Names() {
		return false
	}
	return !private.HasDueRows()
}

// StandardPool returns the database/sql pool, or nil if the unit of work has another driver.
//
// The router uses it to check that a subscriber's transaction comes from the same pool as the inbox.
func (a internalAPI) StandardPool() *sql.DB {
	std, _ := a.work.beginner.(stdBeginner)
	return std.db
}

// CanAutocommit reports whether a store may send a write through [internalAPI.Look], which saves BEGIN and COMMIT. That
// requires a built-in adapter, because a custom Looker expects only reads.
//
// It reports false if ctx marks a write on which a lease depends, such as a renewal, and the pool is full. Look would
// wait for a pooled connection, and the lease could expire meanwhile. Such a write must use Do, which can fall back to
// the overflow connection outside the pool.
func (a internalAPI) CanAutocommit(ctx context.Context) bool {
	if a.work.overflow == nil { // a custom adapter, or SQLite, which is excluded too
		return false
	}
	return !a.work.needsOverflow(ctx)
}

// DeferSetup queues a statement in the transaction of ctx, to save a round trip. The driver later sends it together
// with BEGIN and the first query, and discards its result. DeferSetup reports false, and queues nothing, if ctx has no
// transaction of this unit of work, if the driver cannot do that, or if BEGIN has been sent.
func (a internalAPI) DeferSetup(ctx context.Context, statement string) bool {
	t := a.work.findTx(ctx)
	if t == nil {
		return false
	}

	// A deferredConn has no conn until BEGIN is sent. reserved is the connection on which the transaction will begin.
	d, deferred := t.conn.(*deferredConn)
	beginIsPending := deferred && d.conn == nil
	if !beginIsPending {
		return false
	}

	batch, ok := d.reserved.(interface{ DeferSetup(statement string) bool })
	return ok && batch.DeferSetup(statement)
}

// Sent returns the record of the messages that were published in the transaction of ctx, or nil if there is no
// transaction. Each handler of a shared transaction has a separate record.
func (a internalAPI) Sent(ctx context.Context) *knownid.Sent {
	if t := a.work.findTx(ctx); t != nil {
		return &t.sent
	}
	return nil
}

// Monitor returns the pool's monitor of half-open connections, or nil if it has none.
func (a internalAPI) Monitor() *halfopen.Monitor {
	if monitored, ok := a.work.beginner.(halfopen.Monitored); ok {
		return monitored.Monitor()
	}
	return nil
}

// InspectSocket checks out a connection, and returns an error if the driver has changed so that its socket cannot be
// found. The router logs that at startup, because half-open connections can then not be closed.
func (a internalAPI) InspectSocket(ctx context.Context) (unreadable error) {
	std, _ := a.work.beginner.(stdBeginner)
	if std.watchedPool == nil { // the pool is not a database/sql pool whose connections this package watches
		return nil
	}

	// A failure to connect says nothing about the driver, so it is ignored.
	_ = std.watchedPool.withConn(ctx, func(conn *watchedConn) error {
		_, unreadable = introspect.Socket(conn.native)
		return nil
	})
	return unreadable
}

// ExplainEngine adds the name of the server's engine to the error of a startup check, if that engine is unsupported,
// as CockroachDB is. It may query the server's version.
func (a internalAPI) ExplainEngine(ctx context.Context, err error) error {
	return engine.Explain(ctx, a.work.dialect, a.work.readText, err)
}

// UsesGlebarez reports whether the pool's driver is github.com/glebarez/go-sqlite. It reports false if a custom Beginner
// hides the pool, even one that embeds the result of [SQL], or if a wrapper hides the pool's driver.
func (a internalAPI) UsesGlebarez() bool {
	std, ok := a.work.beginner.(stdBeginner)
	return ok && std.driver.Load().IsGlebarez()
}

// Spell rewrites the connection parameters in a remedy for the driver; see [introspect.Driver.RespellRemedy].
func (a internalAPI) Spell(remedy string) string { return a.work.respellRemedy(remedy) }

// WaitsForPool reports whether a handler of the consumer is waiting for the pool's limit on transactions.
//
// The throttle then claims no further messages, which would also wait and later all start together.
func (a internalAPI) WaitsForPool(consumer string) bool { return a.work.gate.Waits(consumer) }

// MarkIfForeign returns err, the error of a handler whose transaction ctx still carries. If err has not occurred in that
// transaction, the result counts neither as a conflict nor as an outage; see [UnitOfWork.markIfForeign].
func (a internalAPI) MarkIfForeign(ctx context.Context, err error) error {
	return a.work.markIfForeign(ctx, err)
}
