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

// sessionLock is a MySQL named lock. Its name is derived from the version table and that table's
// database, which may differ from the connection's default database. The name is hashed to fit the
// limit of 64 characters.
type sessionLock struct {
	dialect.Names
	db      *sql.DB
	cluster *clusterLock // nil unless several nodes accept writes
}

const (
	lockNameSQL      = `SHA2(CONCAT('watermill-inbox ', COALESCE(NULLIF(?, ''), DATABASE(), ''), ' ', ?), 224)`
	lockWait         = 5 * time.Minute // services that start together wait for each other
	lockPollInterval = 100 * time.Millisecond
)

var errLockWait = fmt.Errorf("timed out after %s waiting for another process that is migrating these tables", lockWait)

// poll calls try until it reports success or fails, for at most lockWait.
func poll(ctx context.Context, try func() (done bool, err error)) error {
	deadline := time.Now().Add(lockWait)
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
func (l *sessionLock) SessionLock(ctx context.Context, conn *sql.Conn) error {
	l.cluster = clusterLockOf(ctx, l.db, conn, l.Names)
	err := poll(ctx, func() (bool, error) {
		var acquired sql.NullBool // NULL means an error, such as a deadlock with another lock of this connection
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
		_ = l.SessionUnlock(context.WithoutCancel(ctx), conn) // a canceled insert may have committed
		return fmt.Errorf("lock %s: %w", l.cluster.table, err)
	}

	return nil
}

// SessionUnlock releases the named lock and, if there is one, the [clusterLock].
func (l *sessionLock) SessionUnlock(ctx context.Context, conn *sql.Conn) error {
	_, err := conn.ExecContext(ctx, `DO RELEASE_LOCK(`+lockNameSQL+`)`, l.Schema, l.Version)
	if l.cluster != nil {
		l.cluster.unlock(ctx, conn)
	}
	if errors.Is(err, driver.ErrBadConn) || errors.Is(err, sql.ErrConnDone) {
		return nil // the server released the named lock when the connection closed
	}
	return err
}

// withMySQLLock runs fn while holding the MySQL migration lock. On other databases it only calls fn.
func withMySQLLock(ctx context.Context, db *sql.DB, d dialect.Dialect, fn func(session) error) (err error) {
	if !d.Stepwise() {
		return fn(db)
	}

	conn, err := db.Conn(ctx)
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }()

	l := sessionLock{Names: d.Names(), db: db}
	if err := l.SessionLock(ctx, conn); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, l.SessionUnlock(context.WithoutCancel(ctx), conn)) }()

	return fn(conn)
}
