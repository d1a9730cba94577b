package migrate

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"time"

	"github.com/pressly/goose/v3"
	"github.com/pressly/goose/v3/database"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/dberror"
	"github.com/watermill-inbox/watermill-inbox/internal/timeutil"
)

// mysqlProvider returns goose's provider for MySQL and MariaDB, where DDL is not transactional. The
// migration lock is taken on goose's connection. Only the renewal of a [clusterLock] needs a second
// connection.
func mysqlProvider(db *sql.DB, d dialect.Dialect, tree fs.FS, opts []goose.ProviderOption) (*goose.Provider, error) {
	store, err := database.NewStore(database.DialectMySQL, gooseTable(d, "_history"))
	if err != nil {
		return nil, err
	}

	history, ok := store.(database.StoreExtender)
	if !ok {
		return nil, errors.New("this version of goose cannot detect its history table on MySQL; use the version in watermill-inbox's go.mod")
	}

	opts = append(opts,
		goose.WithStore(mysqlHistory{StoreExtender: history}),
		goose.WithSessionLocker(&mysqlMigrationLock{Names: d.Names(), db: db}),
	)
	return goose.NewProvider(goose.DialectCustom, db, tree, opts...)
}

// mysqlHistory is goose's history table, with a DELETE statement that sql_safe_updates permits.
type mysqlHistory struct{ database.StoreExtender }

// Delete removes a reverted migration from the history. version_id has no index, so sql_safe_updates rejects the
// statement unless it has a LIMIT. The limit only has to exceed the number of rows of one version, which is normally
// 1.
func (h mysqlHistory) Delete(ctx context.Context, db database.DBTxConn, version int64) error {
	_, err := db.ExecContext(ctx, `DELETE FROM `+h.Tablename()+` WHERE version_id = ? LIMIT 1000`, version)
	return err
}

// Server error numbers. See
// https://dev.mysql.com/doc/mysql-errors/8.4/en/server-error-reference.html
const (
	mysqlDatabaseDenied  = 1044
	mysqlNoDatabaseNamed = 1046
	mysqlNoSuchDatabase  = 1049
	mysqlDuplicateIndex  = 1061
	mysqlTableDenied     = 1142
	mysqlNoSuchTable     = 1146
	mysqlLockWaitTimeout = 1205
)

// withMetadataLockTimeout implements withLockTimeout for MySQL and MariaDB. It runs fn on a connection that waits
// at most a second for a table's metadata lock, because other statements on that table queue behind the wait.
//
// It also disables MariaDB's statement timeout, which would end a long index build. That part is in /*M!
// comments, which only MariaDB executes. MySQL's timeout applies only to queries, so it can stay. The previous
// values are saved in user variables, and restored afterward.
func withMetadataLockTimeout(ctx context.Context, db *sql.DB, fn func(querier) error) error {
	conn, err := db.Conn(ctx)
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }()

	if _, err := conn.ExecContext(ctx, `SET @watermill_inbox_lock_wait = @@lock_wait_timeout, SESSION lock_wait_timeout = 1
		/*M! , @watermill_inbox_statement_time = @@max_statement_time, SESSION max_statement_time = 0 */`); err != nil {
		return err
	}

	// The settings are restored even if fn fails, because the connection returns to the pool.
	err = fn(conn)
	restoreErr := restoreSession(ctx, conn,
		`COMMIT`, // if autocommit is off, a query has left a metadata lock
		`SET SESSION lock_wait_timeout = @watermill_inbox_lock_wait /*M! , SESSION max_statement_time = @watermill_inbox_statement_time */`)
	if err != nil {
		return err
	}

	return restoreErr
}

// awaitLostBuild waits for an index build whose connection was lost, and reports whether the index then exists. When
// the driver's read timeout closes a connection, the server continues the build. awaitLostBuild recognizes that build
// in the process list by the text of its statement.
//
// It also returns false if a query fails or ctx is canceled. The caller then reports the lost connection or the
// cancellation.
func awaitLostBuild(ctx context.Context, db *sql.DB, d dialect.Dialect, build indexStep) bool {
	const isRunning = `SELECT COUNT(*) > 0 FROM information_schema.PROCESSLIST WHERE CAST(INFO AS BINARY) = CAST(? AS BINARY)`

	for {
		var running bool
		if err := db.QueryRowContext(ctx, isRunning, build.statement).Scan(&running); err != nil {
			return false
		}
		if !running {
			break
		}

		if !timeutil.Sleep(ctx, time.Second) {
			return false
		}
	}

	missing, err := pendingIndexSteps(ctx, db, d)
	if err != nil {
		return false
	}

	return !slices.Contains(missing, build)
}

// createMySQLHistoryIfMissing creates goose's history table and its first row, if either is missing, while holding the
// MySQL migration lock.
//
// goose would do that itself, but before it takes the lock, and in two commits: first the table, then the row. A
// concurrent process, or a rerun after a crash between those commits, would find an empty table, which goose rejects.
func createMySQLHistoryIfMissing(ctx context.Context, db *sql.DB, d dialect.Dialect) (err error) {
	history, err := database.NewStore(database.DialectMySQL, gooseTable(d, "_history"))
	if err != nil {
		return err
	}

	conn, err := db.Conn(ctx)
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }()

	// A complete history needs no lock.
	if _, err := history.GetLatestVersion(ctx, conn); err == nil {
		return nil
	}

	l := mysqlMigrationLock{Names: d.Names(), db: db}
	if err := l.SessionLock(ctx, conn); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, l.SessionUnlock(context.WithoutCancel(ctx), conn)) }()

	// Check again, because another process may have created the history during the wait for the lock.
	_, err = history.GetLatestVersion(ctx, conn)
	switch {
	case err == nil:
		return nil
	case dberror.MySQLNumber(err) == mysqlNoSuchTable:
		if err := history.CreateVersionTable(ctx, conn); err != nil {
			return err
		}
	case errors.Is(err, database.ErrVersionNotFound): // the table exists, but is empty
	default:
		return err
	}

	// Version 0 is the row with which goose starts every history.
	return history.Insert(ctx, conn, database.InsertRequest{Version: 0})
}

// withMySQLRemedy adds a remedy to common MySQL and MariaDB errors.
func withMySQLRemedy(err error) error {
	switch dberror.MySQLNumber(err) {
	case mysqlDatabaseDenied, mysqlTableDenied:
		return fmt.Errorf("%w; migrate as a user with the required privileges, such as the owner of the tables", err)
	case mysqlNoDatabaseNamed:
		return fmt.Errorf("%w; add the database name after the slash in the connection string, or set dialect.Names.Schema", err)
	case mysqlNoSuchDatabase:
		return fmt.Errorf("%w; create the database first, or correct its name", err)
	}

	return err
}
