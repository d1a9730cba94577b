package uow

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"sync"
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/base/introspect"
	"github.com/watermill-inbox/watermill-inbox/internal/halfopen"
)

// overflow is one connection outside the pool, on which leases are renewed while the pool is full. A renewal that
// waited for the pool could come too late, and another process would then repeat the work.
//
// The connections that the limit on handlers leaves free are no substitute, because the application's own queries take
// them too. The overflow connection is open only while it is in use.
type overflow struct {
	driver overflower

	mu       sync.Mutex
	users    int // transactions that use the connection or wait for it
	beginner Beginner
	close    func()
}

// overflower is implemented by the built-in driver adapters.
type overflower interface {
	// Overflow returns a new pool of one connection, with the settings of the adapter's pool. It does not connect.
	Overflow() (_ Beginner, closePool func(), _ error)
}

// overflowOf returns the overflow connection for b's pool. It returns nil for a custom adapter, and for
// SQLite, where a pool's limit often keeps writers from competing for the lock.
func overflowOf(b Beginner) *overflow {
	adapter, ok := b.(overflower)
	if !ok {
		return nil
	}
	if std, isStd := b.(stdBeginner); isStd && std.pool == nil {
		return nil
	}

	return &overflow{driver: adapter}
}

// begin waits for the connection. If it succeeds, the caller calls leave after the transaction.
func (o *overflow) begin(ctx context.Context, opts sql.TxOptions) (Conn, error) {
	b, err := o.enter()
	if err != nil {
		return nil, err
	}

	conn, err := b.Begin(ctx, opts)
	if err != nil {
		o.leave()
	}

	return conn, err
}

// enter adds a user, and returns the pool of one connection. The first user opens that pool.
func (o *overflow) enter() (_ Beginner, err error) {
	o.mu.Lock()
	defer o.mu.Unlock()

	if o.users == 0 {
		o.beginner, o.close, err = o.driver.Overflow()
		if err != nil {
			return nil, err
		}
	}

	o.users++
	return o.beginner, nil
}

// leave removes a user. The last user closes the pool.
func (o *overflow) leave() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.users--
	if o.users == 0 {
		o.close()
	}
}

// beginOrOverflow is like begin. If a lease depends on the transaction and the pool is full, it waits only
// briefly, and then begins on the overflow connection. A handler's transaction never does that.
func (t *ownTx) beginOrOverflow(ctx context.Context) (Conn, error) {
	if t.slot != nil || t.work.overflow == nil {
		return t.begin(ctx)
	}

	wait, limited := t.work.gate.LeaseWait(ctx)
	if !limited {
		return t.begin(ctx)
	}

	// The watch for half-open connections observes this context for as long as the transaction lasts.
	// It must therefore not be canceled when this function returns, but only by the timer or with ctx.
	waiting, cancel := context.WithCancel(ctx)
	timer := time.AfterFunc(wait, cancel)
	defer timer.Stop()

	conn, err := t.work.beginner.Begin(waiting, t.txOptions())
	if err == nil {
		return conn, nil
	}

	poolStayedFull := waiting.Err() != nil && ctx.Err() == nil
	if !poolStayedFull {
		return conn, err
	}

	conn, err = t.work.overflow.begin(ctx, t.txOptions())
	if err != nil {
		return t.begin(ctx) // the server may be at its connection limit
	}

	t.overflowed = true
	return conn, nil
}

// Overflow returns an adapter for a new pool of one connection, and the function that closes that pool. The adapter
// does not pass through New, so it is configured for the database here.
func (b stdBeginner) Overflow() (Beginner, func(), error) {
	db, err := openDirect(b.db)
	if err != nil {
		return nil, nil, err
	}

	db.SetMaxOpenConns(1)
	single := b.reopen(db).(stdBeginner)
	server := halfopen.Postgres
	if b.mysql {
		single = single.forMySQL()
		server = halfopen.MySQL
	}

	return single.withWatchedPool(server), func() { _ = db.Close() }, nil
}

// openDirect returns a second pool with the connector of pool, which is a *sql.DB.
func openDirect(pool any) (*sql.DB, error) {
	connector, err := introspect.Connector(pool)
	if err != nil {
		return nil, err
	}

	// DB.Close would also close the connector, which the original pool still uses.
	withoutClose := struct{ driver.Connector }{connector}
	return sql.OpenDB(withoutClose), nil
}
