package uow

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"weak"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/backend"
	"github.com/watermill-inbox/watermill-inbox/internal/db/connpool"
	"github.com/watermill-inbox/watermill-inbox/internal/db/halfopen"
	"github.com/watermill-inbox/watermill-inbox/internal/db/notify"
)

// UnitOfWork runs functions in transactions on one database. Each store is created with a
// UnitOfWork, so it can tell whether the transaction in a context belongs to its database.
type UnitOfWork struct {
	backendHandle // gives the library's other packages access to internalAPI

	beginner      Beginner
	dialect       dialect.Dialect
	isolation     sql.IsolationLevel
	configErr     error          // the result of Validate
	tables        *tableResolver // pins the stores' tables to PostgreSQL schemas; see KeepTables
	gate          *connpool.Gate // limits the handler transactions on the pool
	overflow      *overflowPool  // an extra connection for lease renewals while the pool is full; may be nil
	warningsQuery string         // lists risky server settings at startup, or is ""
	steps         *stepCache     // splits statements into several SQL steps; nil except on MySQL and MariaDB

	isolationQuery   string // returns the level of the current transaction, or is ""
	sequencesQuery   string // lists the sequences that can make inserts fail, or is ""
	rowSecurityQuery string // lists the library's tables that have active row-level security, or is ""

	notifier  *notify.Notifier // wakes other processes after a commit; nil without notifications
	notifyErr error            // an invalid argument of WithNotifications
}

// New returns a unit of work for an open database. It does not connect. Invalid arguments are
// reported together by [UnitOfWork.Validate], by router.New and on first use.
func New(b Beginner, d dialect.Dialect) *UnitOfWork {
	w := &UnitOfWork{beginner: b, dialect: d, gate: gateOf(b)}
	w.backendHandle = backend.New(internalAPI{w})

	w.tables = &tableResolver{
		outboxTable:   d.Names().Rewrite("outbox_messages"),
		byPath:        map[string]*tableLocation{},
		byTransportTx: map[weak.Pointer[byte]]*tableLocation{},
	}

	// An invalid dialect is reported through configErr below.
	if d.Validate() == nil {
		w.loadQueries()
	}

	if std, ok := b.(stdBeginner); ok {
		w.beginner = std.forDialect(d)
	}

	w.overflow = newOverflowPool(w.beginner)
	w.notifier = newNotifier(w.beginner, d, mayUsePooler)

	if backend.Of(d).Stepwise {
		w.steps = &stepCache{}
	}

	w.configErr = w.findConfigErrors()
	return w
}

// loadQueries stores the statements of the dialect that the unit of work runs itself. All of them are optional, so it
// ignores the errors. A missing statement is stored as "", and the code that would run it is skipped.
func (w *UnitOfWork) loadQueries() {
	database, _ := w.dialect.Queries("database.sql") // the stores report a dialect that does not load
	w.warningsQuery = database["list_warnings"]
	w.sequencesQuery = database["list_sequence_warnings"]
	w.rowSecurityQuery = database["list_row_security_tables"]
	w.isolationQuery = database["read_isolation_level"]

	// The table resolver protects the stores from a change of search_path. It is needed only if the configured table
	// names have no schema.
	if w.dialect.Names().Schema == "" {
		w.tables.schemasQuery = database["list_tables"]
	}
}

// forDialect returns b as configured for the database. MySQL and PostgreSQL are reached over a network, so their
// connections are watched in case they become half open: the server is gone, but the socket reports no error.
func (b stdBeginner) forDialect(d dialect.Dialect) stdBeginner {
	switch {
	case isMySQL(d):
		b = b.forMySQL().withWatchedPool(halfopen.MySQL)
	case d.Name == dialect.SQLite.Name && !b.isSQLite: // the driver is unknown, or a wrapper hides it
		b = b.forSQLite()
	case d.Name == dialect.Postgres.Name:
		b = b.withWatchedPool(halfopen.Postgres)

		// The cache of prepared statements needs a watched pool, on which it tests whether a connection pooler makes
		// prepared statements unsafe. If New is called several times with one adapter, all calls share that cache, so
		// only the first sets its pool.
		if b.statements != nil {
			b.statements.postgresPool.CompareAndSwap(nil, b.watchedPool)
		}
	}
	return b
}

// WithIsolation returns a unit of work on the same database whose transactions use the given
// isolation level. The default level is [sql.LevelDefault], which leaves the choice to the server.
//
// The result is a separate unit of work and does not share transactions with w. Use the result,
// instead of w, for the stores, the router and calls to Do.
func (w *UnitOfWork) WithIsolation(level sql.IsolationLevel) *UnitOfWork {
	if w == nil {
		return nil // Validate on nil reports the missing database
	}
	c := w.clone()
	c.isolation = level
	c.configErr = c.findConfigErrors()
	return c
}

// clone returns a shallow copy of w, which shares the pool's gate and the caches with w. It replaces backendHandle,
// through which other packages would otherwise reach w instead of the copy.
func (w *UnitOfWork) clone() *UnitOfWork {
	c := *w
	c.backendHandle = backend.New(internalAPI{&c})
	return &c
}

// Dialect returns the dialect that was passed to [New].
func (w *UnitOfWork) Dialect() dialect.Dialect {
	if w == nil {
		return dialect.Dialect{}
	}
	return w.dialect
}

// Isolation returns the isolation level of the unit of work's transactions.
func (w *UnitOfWork) Isolation() sql.IsolationLevel {
	if w == nil {
		return sql.LevelDefault
	}
	return w.isolation
}

// Validate returns all configuration errors, joined. It does not connect to the database.
func (w *UnitOfWork) Validate() error {
	if w == nil || w.beginner == nil {
		return errNoDatabase
	}
	return w.configErr
}

var errNoDatabase = errors.New("uow: no database; pass uow.SQL(db) or uow.SQLX(db) to uow.New, or pgxuow.Pool(pool) for native pgx")

// findConfigErrors computes the configuration errors. New and the With methods store them in configErr, so that
// Validate is cheap enough for every call.
func (w *UnitOfWork) findConfigErrors() error {
	if w.beginner == nil {
		return errNoDatabase
	}
	err := errors.Join(w.beginner.Validate(), w.dialect.Validate(), w.notifyErr)
	if w.isolation < sql.LevelDefault || w.isolation > sql.LevelLinearizable {
		err = errors.Join(err, fmt.Errorf("uow: unknown isolation level %d; use a sql.IsolationLevel constant", int(w.isolation)))
	}
	return err
}

// Ping checks that the database is reachable.
//
// A busy database counts as reachable, because a new SQLite connection can find the file briefly
// locked. That happens while another process writes without WAL mode or closes its last connection.
func (w *UnitOfWork) Ping(ctx context.Context) error {
	if err := w.Validate(); err != nil {
		return err
	}
	err := w.beginner.Ping(ctx)
	if w.Class(err) == dialect.Retryable {
		return nil
	}
	return err
}

// Look runs a store's query outside any transaction, in
// one round trip. It ignores a transaction in ctx, so it sees only committed data. The caller must
// close the rows.
//
// Look returns [errors.ErrUnsupported] if the driver cannot run the query that way, or cannot do so
// safely behind a connection pooler. See [Looker]. It also does so if ctx must not wait for a full pool,
// because only Do can use the connection outside the pool; see [ownTx.beginOrOverflow].
func (a internalAPI) Look(ctx context.Context, query string, args ...any) (Rows, error) {
	if err := a.work.Validate(); err != nil {
		return nil, err
	}

	l, ok := a.work.beginner.(Looker)
	if !ok {
		return nil, errors.ErrUnsupported
	}
	if a.work.needsOverflow(ctx) {
		return nil, errors.ErrUnsupported
	}
	if a.work.steps != nil {
		return a.work.steps.lookSingleStep(ctx, l, query, args)
	}

	return l.Look(ctx, query, args...)
}

// Option configures one call of [UnitOfWork.Do].
type Option func(*options)

// options holds the settings of one call of [UnitOfWork.Do]. Each [Option] modifies it.
type options struct {
	retries      int
	isolation    sql.IsolationLevel
	hasIsolation bool // At has set isolation
	readOnly     bool
}

// Retry makes Do retry its function up to n times after a [dialect.Retryable] error, such as a
// serialization failure, a deadlock or a busy database. Each attempt runs in a new transaction, so
// the function must not keep state between attempts.
//
// Retry has no effect on a nested Do, because these errors require restarting the outer
// transaction.
func Retry(n int) Option { return func(o *options) { o.retries = n } }

// At sets the isolation level for one transaction.
//
// A nested Do runs at the level of the outer transaction. If that level is weaker, the nested Do
// fails, and so does the outer transaction. To set the level of a handler's transaction, use
// router.SubscriberConfig.Isolation. A handler can instead list isolation_level_ignored in
// AcceptWarnings.
func At(level sql.IsolationLevel) Option {
	return func(o *options) {
		o.isolation = level
		o.hasIsolation = true
	}
}

// ReadOnly begins a read-only transaction. It has no effect on a nested Do.
//
// On SQLite opened with _txlock=immediate, a read-only transaction does not wait for writers,
// provided that the driver honors the option. mattn/go-sqlite3 does not.
func ReadOnly() Option { return func(o *options) { o.readOnly = true } }
