package migrate

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"fmt"
	"time"

	"github.com/watermill-inbox/watermill-inbox/dialect"
)

// This file keeps two processes from migrating the same tables on MySQL or MariaDB at the same time. It uses a
// named lock (GET_LOCK), which belongs to a connection, and which the server releases when that connection
// closes. A named lock covers only one server. If several nodes accept writes, a [clusterLock], which is a row in
// a table, is taken as well.

// mysqlMigrationLock is the migration lock. SessionLock and SessionUnlock are exported because they implement goose's
// lock.SessionLocker: goose calls them around its migrations, with the connection that runs those. This package
// also calls them for the changes that it makes outside goose.
type mysqlMigrationLock struct {
	dialect.Names
	db      *sql.DB
	cluster *clusterLock // nil unless several nodes accept writes
}

const (
	// lockNameSQL is the SQL expression for the lock's name. Its arguments are Names.Schema and Names.Version, so
	// separate sets of tables have separate locks. An empty schema stands for the connection's default database.
	// The name is hashed to fit MySQL's limit of 64 characters.
	lockNameSQL      = `SHA2(CONCAT('watermill-inbox ', COALESCE(NULLIF(?, ''), DATABASE(), ''), ' ', ?), 224)`
	maxLockWait      = 5 * time.Minute // services that start together wait for each other
	lockPollInterval = 100 * time.Millisecond
)

var errLockWait = fmt.Errorf("timed out after %s waiting for another process that is migrating these tables", maxLockWait)

// pollUntilDone calls try until it reports success or fails, for at most maxLockWait.
func pollUntilDone(ctx context.Context, try func() (done bool, err error)) error {
	deadline := time.Now().Add(maxLockWait)
	for time.Now().Before(deadline) {
		done, err := try()
		if err != nil {
			if ctx.Err() != nil { // on cancellation, the driver reports only a broken connection
				return ctx.Err()
			}
			return err
		}
		if done {
			return nil
		}

		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(lockPollInterval):
		}
	}

	return errLockWait
}

// SessionLock takes the named lock and, if several nodes accept writes, the [clusterLock]. It polls
// instead of blocking in GET_LOCK, which could exceed the driver's read timeout.
func (l *mysqlMigrationLock) SessionLock(ctx context.Context, conn *sql.Conn) error {
	l.cluster = detectClusterLock(ctx, l.db, conn, l.Names)
	err := pollUntilDone(ctx, func() (bool, error) {
		// With a timeout of 0, GET_LOCK returns 1 if it took the lock, and 0 if another connection holds it. It
		// returns NULL after an error, such as a deadlock with another lock of this connection. NULL scans as
		// false, so pollUntilDone tries again, as it does for 0.
		var acquired sql.NullBool
		err := conn.QueryRowContext(ctx, `SELECT GET_LOCK(`+lockNameSQL+`, 0)`, l.Schema, l.Version).Scan(&acquired)
		return acquired.Bool, err
	})
	if errors.Is(err, errLockWait) {
		return fmt.Errorf("%w; find that process with SHOW PROCESSLIST", err)
	}
	if err != nil {
		return err
	}

	if l.cluster == nil {
		return nil
	}

	if err := l.cluster.lock(ctx, conn); err != nil {
		// The caller does not unlock after an error, so release the named lock here. This also deletes the
		// cluster lock's row. If ctx was canceled while that row was being inserted, it may have been committed
		// despite the error, and would block other processes until it expires.
		_ = l.SessionUnlock(context.WithoutCancel(ctx), conn)
		return fmt.Errorf("lock %s: %w", l.cluster.table, err)
	}

	return nil
}

// SessionUnlock releases the named lock and, if there is one, the [clusterLock]. It releases the cluster lock even if
// conn is broken, because the server does not delete that row when a connection closes.
func (l *mysqlMigrationLock) SessionUnlock(ctx context.Context, conn *sql.Conn) error {
	_, err := conn.ExecContext(ctx, `DO RELEASE_LOCK(`+lockNameSQL+`)`, l.Schema, l.Version)
	if l.cluster != nil {
		l.cluster.unlock(ctx, conn)
	}

	// A migration that has failed has not restored the settings that it saved, and the connection returns to the pool.
	_ = restoreSession(ctx, conn, `SET SESSION sql_safe_updates = CAST(COALESCE(@watermill_safe_updates, @@sql_safe_updates + 0) AS UNSIGNED),
		SESSION lock_wait_timeout = CAST(COALESCE(@watermill_lock_wait, @@lock_wait_timeout) AS UNSIGNED),
		@watermill_safe_updates = NULL, @watermill_lock_wait = NULL`)

	if errors.Is(err, driver.ErrBadConn) || errors.Is(err, sql.ErrConnDone) {
		return nil // the server released the named lock when the connection closed
	}
	return err
}

// withMySQLLock runs fn on a connection that holds the MySQL migration lock. It is for the changes that goose
// does not run, such as creating the throttle tables. On other databases it only calls fn, with the pool.
func withMySQLLock(ctx context.Context, db *sql.DB, d dialect.Dialect, fn func(querier) error) error {
	if !isBuiltInMySQL(d) {
		return fn(db)
	}

	return withMigrationConn(ctx, db, d, func(conn *sql.Conn) error { return fn(conn) })
}
