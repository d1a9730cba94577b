package migrate

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"time"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/backend"
	"github.com/watermill-inbox/watermill-inbox/internal/db/sqlitetemp"
)

// querier is a pool, a connection or a transaction.
type querier interface {
	ExecContext(ctx context.Context, query string, args ...any) (sql.Result, error)
	QueryContext(ctx context.Context, query string, args ...any) (*sql.Rows, error)
	QueryRowContext(ctx context.Context, query string, args ...any) *sql.Row
}

// session is a pool or a connection.
type session interface {
	querier
	txBeginner
}

// readLatest runs queries that must see the latest commits. On MySQL it runs them in a new transaction. With autocommit
// off, they would otherwise use an old snapshot, and leave metadata locks that block a migration.
func readLatest(ctx context.Context, s session, d dialect.Dialect, fn func(querier) error) error {
	if d.Name != dialect.MySQL.Name {
		return fn(s)
	}

	tx, err := s.BeginTx(ctx, nil)
	if err != nil {
		return err
	}
	defer func() { _ = tx.Rollback() }()

	return fn(tx)
}

// withMigrationConn runs fn on a connection that is prepared for schema changes. On MySQL, it holds the migration lock.
// On SQLite, it needs no temporary directory.
func withMigrationConn(ctx context.Context, db *sql.DB, d dialect.Dialect, fn func(*sql.Conn) error) (err error) {
	conn, err := db.Conn(ctx)
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }()

	if d.Name == dialect.SQLite.Name && !sqlitetemp.HasDirectory() {
		if err := sqlitetemp.UseMemory(ctx, conn); err != nil {
			return err
		}
	}

	if isBuiltInMySQL(d) {
		l := mysqlMigrationLock{Names: d.Names(), db: db}
		if err := l.SessionLock(ctx, conn); err != nil {
			return err
		}
		defer func() { err = errors.Join(err, l.SessionUnlock(context.WithoutCancel(ctx), conn)) }()
	}

	return fn(conn)
}

// withLockTimeout runs fn, and limits each of its waits for a table lock to a second. While a statement waits for such
// a lock, the services' statements on that table queue behind it.
//
// On PostgreSQL and unknown dialects, fn runs in a transaction, to which SET LOCAL confines the limit. On SQLite,
// nothing is set, and the connection's busy timeout applies instead.
func withLockTimeout(ctx context.Context, db *sql.DB, d dialect.Dialect, fn func(querier) error) error {
	switch d.Name {
	case dialect.SQLite.Name:
		return withSQLiteConn(ctx, db, fn)
	case dialect.MySQL.Name:
		return withMetadataLockTimeout(ctx, db, fn)
	}

	tx, err := db.BeginTx(ctx, nil)
	if err != nil {
		return err
	}
	defer func() { _ = tx.Rollback() }()

	if _, err := tx.ExecContext(ctx, `SET LOCAL lock_timeout = '1s'`); err != nil {
		return err
	}

	if err := fn(tx); err != nil {
		return err
	}

	return tx.Commit()
}

// isBuiltInMySQL reports whether d is [dialect.MySQL] or a copy of it, which are the only stepwise dialects. Unlike a
// comparison with dialect.MySQL.Name, it is false for a dialect that was built from scratch, whose server may lack
// MySQL's named locks and system catalog.
func isBuiltInMySQL(d dialect.Dialect) bool { return backend.Of(d).Stepwise }

// hasKnownCatalog reports whether catalog.LocateTable can find the tables of d. For other dialects, it finds none.
func hasKnownCatalog(d dialect.Dialect) bool {
	return d.Name == dialect.Postgres.Name || d.Name == dialect.SQLite.Name || isBuiltInMySQL(d)
}

// treatedAsPostgres reports whether this package uses PostgreSQL's SQL to build the dialect's indexes. Unlike a
// comparison with dialect.Postgres.Name, it is also true for a custom dialect with an unknown name, such as that
// of a compatible server.
func treatedAsPostgres(d dialect.Dialect) bool {
	return d.Name != dialect.SQLite.Name && d.Name != dialect.MySQL.Name
}

// cleanupTimeout limits each cleanup step that must run even if the caller's context is canceled.
const cleanupTimeout = 3 * time.Second

// restoreSession runs the statements that undo changes to a session, even if ctx is canceled. If a statement
// fails, it closes the connection, so that the pool does not reuse it.
func restoreSession(ctx context.Context, conn *sql.Conn, statements ...string) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanupTimeout)
	defer cancel()

	for _, statement := range statements {
		if _, err := conn.ExecContext(ctx, statement); err != nil {
			_ = conn.Raw(func(any) error { return driver.ErrBadConn }) // makes database/sql close the connection
			return err
		}
	}

	return nil
}
