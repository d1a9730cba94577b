package uow

import (
	"context"
	"database/sql"
	"errors"
	"fmt"

	"github.com/jmoiron/sqlx"

	"github.com/watermill-inbox/watermill-inbox/internal/db/ambient"
	"github.com/watermill-inbox/watermill-inbox/internal/db/halfopen"
	"github.com/watermill-inbox/watermill-inbox/internal/db/health"
	"github.com/watermill-inbox/watermill-inbox/internal/db/sqlitetemp"
	"github.com/watermill-inbox/watermill-inbox/internal/db/txmark"
	"github.com/watermill-inbox/watermill-inbox/internal/introspect"
)

// This file is the driver adapter for database/sql and sqlx. On PostgreSQL and MySQL, it checks connections out
// explicitly and watches them: package halfopen closes a connection that accepts statements but never responds, as can
// happen after a failover. sql_pool.go and sql_watched.go have that part.

// SQL returns a [Beginner] for a database/sql pool. With it, [Tx] returns a *sql.Tx. The caller
// opens and closes db.
func SQL(db *sql.DB, opts ...SQLOption) Beginner {
	begin := func(ctx context.Context, opts *sql.TxOptions) (*sql.Tx, any, error) {
		return fromSQL(db.BeginTx(ctx, opts))
	}
	checkOut := func(ctx context.Context) (*watchedConn, error) {
		conn, err := db.Conn(ctx)
		if err != nil {
			return nil, err
		}
		return &watchedConn{Conn: conn}, nil
	}

	b := newStdBeginner("*sql.DB", db, begin, checkOut, opts)

	// The other pool holds only the overflow connection, which renews or releases leases while db is full. That
	// connection is short-lived, so a cache of statements would not pay off.
	b.withOtherPool = func(other *sql.DB) Beginner { return SQL(other, Unprepared()) }
	return b
}

// fromSQL converts the results of BeginTx into those of a [beginFunc].
func fromSQL(tx *sql.Tx, err error) (*sql.Tx, any, error) { return tx, tx, err }

// SQLX returns a [Beginner] for a sqlx pool. With it, [Tx] returns a *sqlx.Tx or a *sql.Tx. The
// caller opens and closes db.
func SQLX(db *sqlx.DB, opts ...SQLOption) Beginner {
	// An empty value lets Validate report the missing database, instead of a panic here.
	if db == nil {
		db = &sqlx.DB{}
	}

	begin := func(ctx context.Context, opts *sql.TxOptions) (*sql.Tx, any, error) {
		return fromSQLX(db.BeginTxx(ctx, opts))
	}
	checkOut := func(ctx context.Context) (*watchedConn, error) {
		conn, err := db.Connx(ctx)
		if err != nil {
			return nil, err
		}
		return &watchedConn{Conn: conn.Conn, sqlxConn: conn}, nil
	}

	b := newStdBeginner("*sqlx.DB", db.DB, begin, checkOut, opts)
	b.withOtherPool = func(other *sql.DB) Beginner {
		// As in SQL, the other pool is the overflow connection. The copy retains the settings of sqlx.
		copied := *db
		copied.DB = other
		return SQLX(&copied, Unprepared())
	}

	return b
}

// fromSQLX converts the result of BeginTxx. It returns the underlying *sql.Tx, and tx as the native transaction.
func fromSQLX(tx *sqlx.Tx, err error) (*sql.Tx, any, error) {
	if err != nil {
		return nil, nil, err
	}
	return tx.Tx, tx, nil
}

// beginFunc begins a transaction. native is the value for [Tx]: tx itself, or the *sqlx.Tx that wraps it.
type beginFunc func(context.Context, *sql.TxOptions) (tx *sql.Tx, native any, err error)

// stdBeginner is the [Beginner] for database/sql and sqlx.
type stdBeginner struct {
	poolTypeName   string // the pool's type, for error messages
	db             *sql.DB
	beginOnAnyConn beginFunc              // begins on a connection that the pool selects
	checkOut       checkOutFunc           // takes a connection from the pool, so that it can be watched or held
	withOtherPool  func(*sql.DB) Beginner // returns an adapter with the same transaction type for another pool
	watchedPool    *watchedPool           // nil unless New has found the database to be PostgreSQL or MySQL
	driver         *poolDriver            // the driver's deviations, for which this package compensates
	unprepared     bool                   // set by [Unprepared]
	isPGX          bool                   // the driver is pgx's adapter for database/sql
	isMySQL        bool                   // MySQL: statements run unprepared, which is also safe for Look
	isSQLite       bool                   // the driver or the dialect is one of SQLite
	lacksTempDir   bool                   // SQLite has no directory for temporary files
	statements     *statementCache        // nil if the library does not prepare statements
	idleChurn      *idleChurnDetector     // warns if the pool keeps closing and reopening connections
}

// newStdBeginner returns the adapter for db, without connecting. db may be nil, which Validate reports. The adapter
// gets a cache of prepared statements, unless an option or the driver rules that out.
func newStdBeginner(name string, db *sql.DB, begin beginFunc, checkOut checkOutFunc, opts []SQLOption) stdBeginner {
	b := stdBeginner{
		poolTypeName:   name,
		db:             db,
		beginOnAnyConn: begin,
		checkOut:       checkOut,
		driver:         driverOf(db),
		idleChurn:      &idleChurnDetector{db: db},
	}
	for _, opt := range opts {
		opt(&b)
	}

	if db != nil {
		b.isPGX = introspect.IsPGX(db.Driver()) // pgx manages prepared statements itself
		mayPrepare := !b.isPGX && !b.unprepared && !b.driver.Load().UnsafePrepared
		if mayPrepare {
			b.statements = newStatementCache(db)
		}
	}

	// New checks the dialect too, but cannot configure an adapter that a custom Beginner embeds.
	if b.driver.Load().IsSQLite() {
		b = b.forSQLite()
	}

	return b
}

// forSQLite returns a copy of b that notices SQLite's own rollbacks, and needs no temporary directory.
func (b stdBeginner) forSQLite() stdBeginner {
	b.isSQLite = true
	b.lacksTempDir = !sqlitetemp.HasDirectory()
	return b
}

// forMySQL returns a copy of b that never prepares statements. With server-side prepared statements,
// MySQL and MariaDB do not use the query plans that the dialect relies on.
func (b stdBeginner) forMySQL() stdBeginner {
	b.statements = nil
	b.isMySQL = true
	return b
}

// withWatchedPool returns a copy of b that recovers from half-open connections.
func (b stdBeginner) withWatchedPool(server halfopen.Server) stdBeginner {
	b.watchedPool = &watchedPool{
		db:                  b.db,
		checkOut:            b.checkOut,
		driver:              b.driver,
		gate:                b.Gate(),
		driverIgnoresCancel: !b.isPGX && !b.isMySQL, // any other driver may be lib/pq, which keeps waiting
	}

	// When a response is overdue, the watch checks whether the server's list of sessions shows the statement.
	// PostgreSQL lists every running statement. MySQL can hide the application's, so it keeps the default kind, Opaque,
	// for which the watch needs more evidence.
	if !b.isMySQL {
		b.watchedPool.statementKind = halfopen.Listed
	}
	b.watchedPool.monitor = halfopen.NewMonitor(b.watchedPool, server)
	return b
}

// postgresPool returns the watched pool, for calls that are made only on PostgreSQL. New sets b.watchedPool only if it
// receives b directly. If a custom adapter embeds b, postgresPool creates a temporary watched pool instead.
func (b stdBeginner) postgresPool() *watchedPool {
	if b.watchedPool == nil {
		b = b.withWatchedPool(halfopen.Postgres)
	}
	return b.watchedPool
}

// Monitor returns the monitor of half-open connections, which the router's readiness check consults. It returns nil if
// the pool is not watched, as on SQLite.
func (b stdBeginner) Monitor() *halfopen.Monitor {
	if b.watchedPool == nil {
		return nil
	}
	return b.watchedPool.monitor
}

func (b stdBeginner) Validate() error {
	if b.db == nil {
		return fmt.Errorf("uow: the database is nil; pass an open %s", b.poolTypeName)
	}
	if ambient.Is(b.db) {
		return errors.New("uow: the database comes from uow.Ambient; create the unit of work on the pool itself")
	}
	return nil
}

// Ping uses a watched connection if the pool has those. If ctx asks to bypass the pool, pingSQL opens a temporary
// connection instead.
func (b stdBeginner) Ping(ctx context.Context) error {
	if b.watchedPool != nil && !health.BypassesPool(ctx) {
		return b.watchedPool.ping(ctx)
	}
	return pingSQL(ctx, b.db)
}

// Begin begins a transaction. Canceling ctx interrupts Begin, but does not affect the transaction
// afterward. Otherwise database/sql would roll back on cancellation, and a later commit would
// report "has already been committed or rolled back" instead of the cancellation.
func (b stdBeginner) Begin(ctx context.Context, opts sql.TxOptions) (conn Conn, err error) {
	b.idleChurn.txCount.Add(1) // the detector compares the closed connections with this count

	// Prepare the statements that earlier transactions have queued. That needs a free connection, so it must precede
	// this transaction's checkout.
	b.statements.prepareQueued(ctx)

	// On SQLite, the connection may need a setting before BEGIN, or a ROLLBACK after a failed commit.
	if b.lacksTempDir || b.driver.Load().KeepsFailedCommit {
		return b.beginOnPinnedConn(ctx, opts)
	}
	if b.watchedPool == nil {
		var unwatched *watchedConn
		return b.beginOn(ctx, opts, unwatched)
	}

	err = b.watchedPool.acquireAndCall(ctx, func(watched *watchedConn) (err error) {
		conn, err = b.beginOn(ctx, opts, watched)
		return err
	})
	return conn, err
}

// beginOn sends BEGIN on watched, or on a connection that the pool selects if watched is nil. The transaction gets a
// separate context with the values of ctx, because database/sql rolls back when that context is canceled.
func (b stdBeginner) beginOn(ctx context.Context, opts sql.TxOptions, watched *watchedConn) (Conn, error) {
	values := ctx

	// Package mysqluow reads this mark. It rejects statements that would commit a unit of work implicitly, but allows
	// them in other transactions, such as those of a migration tool.
	if b.isMySQL {
		values = txmark.WithUnitOfWork(ctx)
	}

	begin := b.beginOnAnyConn
	var txCtx context.Context
	var cancel context.CancelFunc
	if watched == nil {
		txCtx, cancel = context.WithCancel(context.WithoutCancel(values))
	} else {
		begin = watched.beginTx
		txCtx, cancel = watched.newTxContext(values)
	}

	// The transaction's context follows ctx only while BEGIN runs.
	unlink := context.AfterFunc(ctx, cancel)
	tx, native, err := begin(txCtx, &opts)
	canceledDuringBegin := !unlink()

	if err != nil {
		cancel()
		if ended := ctx.Err(); ended != nil {
			return nil, ended
		}
		return nil, err
	}

	// BEGIN has succeeded, but the cancellation has reached the transaction's context, so the transaction cannot be
	// used.
	if canceledDuringBegin {
		begun := &stdConn{tx: tx, cancelTxContext: cancel, driver: b.driver.Load(), watched: watched}
		_ = begun.Rollback(ctx) // the cancellation takes precedence over its error
		cancel()
		return nil, ctx.Err()
	}

	conn := &stdConn{
		tx:              tx,
		native:          native,
		cancelTxContext: cancel,
		driver:          b.driver.Load(),
		isPGX:           b.isPGX,
		isMySQL:         b.isMySQL,
		watched:         watched,
		statements:      b.statements,
	}
	if b.isSQLite {
		return newSQLiteConn(conn, tx), nil
	}
	return conn, nil
}

// Look runs a query outside a transaction. With pgx, bun's driver or MySQL, it sends the query
// directly. With other drivers, it uses a prepared statement, or returns [errors.ErrUnsupported] if
// those are disabled or unsafe. An unprepared query could take two round trips, which a pooler may
// send to different server connections.
func (b stdBeginner) Look(ctx context.Context, query string, args ...any) (Rows, error) {
	// UnsafePrepared identifies bun's driver.
	if b.isPGX || b.isMySQL || b.driver.Load().UnsafePrepared {
		return b.lookUnprepared(ctx, query, args)
	}

	// awaitPoolerProbe returns true only if a test has shown that no pooler makes prepared statements unsafe.
	if b.statements == nil || !b.statements.awaitPoolerProbe(ctx) {
		return nil, fmt.Errorf("uow: look: %w without prepared statements", errors.ErrUnsupported)
	}
	if len(args) == 0 { // without arguments, an unprepared query takes only one round trip
		return b.lookUnprepared(ctx, query, nil)
	}

	rows, err := b.statements.queryOutsideTx(ctx, query, args)

	// The cached statement has timed out or could not start. Prepare the query once more, on a watched connection.
	if b.watchedPool != nil && errors.Is(err, errNeedsWatchedConn) {
		return b.watchedPool.prepareAndQuery(ctx, query, args)
	}
	return rows, err
}

// lookUnprepared runs a query outside a transaction, without using the cache of prepared statements.
func (b stdBeginner) lookUnprepared(ctx context.Context, query string, args []any) (Rows, error) {
	if b.watchedPool != nil {
		return b.watchedPool.query(ctx, query, args)
	}
	return stdRows(b.db.QueryContext(ctx, query, args...))
}

// stdRows converts the result of a database/sql query to [Rows], and passes its error through [mapEnded].
func stdRows(rows *sql.Rows, err error) (Rows, error) {
	if err != nil {
		return nil, mapEnded(err) // a nil *sql.Rows would be a non-nil Rows
	}
	return rows, nil
}

// Adopt wraps a transaction that the caller of Join owns. The library has neither its connection nor its context, so
// there is no watch and nothing to cancel. The transaction uses no cached statements, because it may belong to another
// pool.
func (b stdBeginner) Adopt(tx any) (Conn, error) {
	switch tx := tx.(type) {
	case *sql.Tx:
		if tx != nil {
			return b.adopt(tx, tx), nil
		}
	case *sqlx.Tx:
		if tx != nil {
			return b.adopt(tx.Tx, tx), nil
		}
	}

	return nil, fmt.Errorf("%w: cannot join %T; pass an open *sql.Tx or *sqlx.Tx", ErrWrongType, tx)
}

// adopt implements Adopt. native is the value for [Tx]: tx itself, or the *sqlx.Tx that wraps it.
func (b stdBeginner) adopt(tx *sql.Tx, native any) Conn {
	conn := &stdConn{tx: tx, native: native, cancelTxContext: func() {}, driver: b.driver.Load()}
	if b.isSQLite {
		return adoptSQLiteConn(conn)
	}
	return conn
}
