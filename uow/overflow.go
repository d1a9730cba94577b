package uow

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"sync"
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/db/halfopen"
	"github.com/watermill-inbox/watermill-inbox/internal/introspect"
)

// overflowPool is one connection outside the pool, on which leases are renewed while the pool is full. A renewal that
// waited for the pool could come too late, and another process would then repeat the work.
//
// The library limits the number of handler transactions, so that some pooled connections stay free. Renewals cannot
// rely on those, because the application's own queries take them too. The overflow connection is open only while it is
// in use.
type overflowPool struct {
	opener overflowOpener

	mu        sync.Mutex
	users     int      // transactions that use the connection or wait for it
	beginner  Beginner // the pool of one connection; valid while users > 0
	closePool func()   // closes that pool
}

// overflowOpener is implemented by the built-in driver adapters.
type overflowOpener interface {
	// Overflow returns a new pool of one connection, with the settings of the adapter's pool. It does not connect.
	Overflow() (_ Beginner, closePool func(), _ error)
}

// newOverflowPool returns the overflow connection for b's pool. It returns nil for a custom adapter, and for
// SQLite. There, applications often limit the pool so that writers do not compete for the database's write lock, and a
// further connection would defeat that limit.
func newOverflowPool(b Beginner) *overflowPool {
	adapter, ok := b.(overflowOpener)
	if !ok {
		return nil
	}

	// New gives a database/sql adapter a watched pool only on PostgreSQL and MySQL, so a nil pool stands for SQLite.
	if std, isStd := b.(stdBeginner); isStd && std.watchedPool == nil {
		return nil
	}

	return &overflowPool{opener: adapter}
}

// begin waits until the overflow connection is free, and begins a transaction on it. If begin succeeds, the caller must
// call removeUser after the transaction.
func (o *overflowPool) begin(ctx context.Context, opts sql.TxOptions) (Conn, error) {
	b, err := o.addUser()
	if err != nil {
		return nil, err
	}

	conn, err := b.Begin(ctx, opts)
	if err != nil {
		o.removeUser()
	}

	return conn, err
}

// addUser adds a user, and returns the pool of one connection. The first user opens that pool.
func (o *overflowPool) addUser() (_ Beginner, err error) {
	o.mu.Lock()
	defer o.mu.Unlock()

	if o.users == 0 {
		o.beginner, o.closePool, err = o.opener.Overflow()
		if err != nil {
			return nil, err
		}
	}

	o.users++
	return o.beginner, nil
}

// removeUser removes a user. The last user closes the pool.
func (o *overflowPool) removeUser() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.users--
	if o.users == 0 {
		o.closePool()
	}
}

// needsOverflow reports whether a transaction with ctx may take the overflow connection, because the pool is full.
func (w *UnitOfWork) needsOverflow(ctx context.Context) bool {
	if w.overflow == nil {
		return false
	}
	_, leaseNeedsFullPool := w.gate.LeaseWait(ctx)
	return leaseNeedsFullPool
}

// beginOrOverflow begins the transaction on the pool, like [ownTx.beginOnPool]. If a lease depends on the transaction
// and the pool is full, it waits only briefly, and then begins on the overflow connection.
func (t *ownTx) beginOrOverflow(ctx context.Context) (Conn, error) {
	// Only a handler's transaction has a slot, its share of the pool. Such a transaction never takes the overflow
	// connection.
	if t.poolSlot != nil || t.work.overflow == nil {
		return t.beginOnPool(ctx)
	}

	// A context from connpool.ForLease shows that a lease depends on the transaction. wait is a small part of that
	// lease's duration.
	wait, leaseNeedsFullPool := t.work.gate.LeaseWait(ctx)
	if !leaseNeedsFullPool {
		return t.beginOnPool(ctx)
	}

	// The timer limits only the wait for the pool. context.WithTimeout is unsuitable, because the watch that closes
	// unresponsive connections observes this context until the transaction ends. After a successful Begin, the context
	// must therefore be canceled only together with ctx.
	waitCtx, cancel := context.WithCancel(ctx)
	timer := time.AfterFunc(wait, cancel)
	defer timer.Stop()

	conn, err := t.work.beginner.Begin(waitCtx, t.txOptions())
	if err == nil {
		return conn, nil
	}

	poolStayedFull := waitCtx.Err() != nil && ctx.Err() == nil
	if !poolStayedFull {
		return conn, err
	}

	conn, err = t.work.overflow.begin(ctx, t.txOptions())
	if err != nil {
		// The server may be at its connection limit, so wait for the pool after all.
		return t.beginOnPool(ctx)
	}

	t.usesOverflowConn = true // makes ownTx.runAttempt call removeUser after the transaction
	return conn, nil
}

// Overflow returns an adapter for a new pool of one connection, and the function that closes that pool. The adapter
// does not pass through New, so Overflow repeats what forDialect does there. newOverflowPool excludes SQLite, so the
// database is either PostgreSQL or MySQL.
func (b stdBeginner) Overflow() (Beginner, func(), error) {
	db, err := openDirect(b.db)
	if err != nil {
		return nil, nil, err
	}

	db.SetMaxOpenConns(1)
	single := b.withOtherPool(db).(stdBeginner)
	server := halfopen.Postgres
	if b.isMySQL {
		single = single.forMySQL()
		server = halfopen.MySQL
	}

	return single.withWatchedPool(server), func() { _ = db.Close() }, nil
}

// openDirect returns a second pool that connects in the same way as pool, a *sql.DB. It does not connect, and the
// caller closes it. It fails if the private connector of pool cannot be read.
func openDirect(pool any) (*sql.DB, error) {
	connector, err := introspect.Connector(pool)
	if err != nil {
		return nil, err
	}

	// DB.Close would also close the connector, which the original pool still uses. The wrapper hides the connector's
	// Close method.
	withoutClose := struct{ driver.Connector }{connector}
	return sql.OpenDB(withoutClose), nil
}
