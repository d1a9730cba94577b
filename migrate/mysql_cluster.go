package migrate

import (
	"context"
	"crypto/rand"
	"database/sql"
	"fmt"
	"slices"
	"time"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/db/mysqlserver"
	"github.com/watermill-inbox/watermill-inbox/internal/dberror"
)

// Galera and multi-primary Group Replication accept writes on several nodes. MySQL's named lock (GET_LOCK) is not
// replicated, so two processes on different nodes could both take it and migrate together. This file adds a lock
// that all nodes see.

const (
	// The lock's row expires leaseSeconds after its last renewal.
	leaseSeconds         = 30
	leaseRenewalInterval = 5 * time.Second
	unlockTimeout        = 10 * time.Second
)

// clusterLock excludes migrations on the other nodes of a cluster with several writers, where a
// named lock applies to one node only. The lock is a row in a table, because the cluster lets only
// one of several concurrent inserts commit. The row expires unless its owner renews it, so a killed
// process does not block later migrations.
type clusterLock struct {
	db           *sql.DB
	cluster      mysqlserver.Cluster
	table, owner string // the lock's table, and a random text that identifies this holder in its only row
	stopRenewal  func() // does nothing until lock has succeeded
}

// detectClusterLock returns the migration lock for a cluster in which several nodes accept writes. It
// returns nil for any other server, or if the server's settings cannot be read.
func detectClusterLock(ctx context.Context, db *sql.DB, conn *sql.Conn, names dialect.Names) *clusterLock {
	// Ignore the error, because a proxy may reject SHOW VARIABLES.
	settings, _ := mysqlserver.Read(conn.QueryContext(ctx, mysqlserver.Query)) //nolint:rowserrcheck // Read checks and closes the rows
	if !settings.Cluster().MultiWriter() {
		return nil
	}

	table := "`" + names.Version + "_lock`"
	if names.Schema != "" {
		table = "`" + names.Schema + "`." + table
	}

	return &clusterLock{
		db:          db,
		cluster:     settings.Cluster(),
		table:       table,
		owner:       rand.Text(),
		stopRenewal: func() {},
	}
}

// execOnOneNode runs a statement that builds or drops an index, in the session s.
//
// On multi-primary Group Replication, two nodes must not both run the statement: each would fail to apply the other's
// change, and would leave the group. There, execOnOneNode takes the cluster lock, calls pending, and skips the
// statement if another node has already run it. Galera needs no lock here, because it runs DDL in the same order on
// all nodes.
func execOnOneNode(
	ctx context.Context, db *sql.DB, s querier, d dialect.Dialect, statement string, pending pendingStatementsFunc,
) error {
	// The cluster lock must be taken on the connection that runs the statement (see [clusterLock.lock]), so it applies
	// only if s is a single connection.
	var l *clusterLock
	conn, isConn := s.(*sql.Conn)
	if isConn && d.Name == dialect.MySQL.Name {
		l = detectClusterLock(ctx, db, conn, d.Names())
	}

	if l != nil && l.cluster == mysqlserver.MultiPrimary {
		// Unlock even if lock fails. If ctx is canceled during the insert of the lock's row, the row may have
		// been committed, and would block other processes until it expires.
		defer l.unlock(context.WithoutCancel(ctx), conn)
		if err := l.lock(ctx, conn); err != nil {
			return fmt.Errorf("lock %s: %w", l.table, err)
		}

		statements, err := pending(ctx, conn, d)
		if err != nil {
			return err
		}
		if !slices.Contains(statements, statement) {
			return nil
		}
	}

	_, err := s.ExecContext(ctx, statement)
	return err
}

// lock acquires the lock by inserting its row through the migration's connection. The insert
// succeeds only after that connection's node has applied the previous owner's changes, so the
// migration sees them.
//
// It creates the lock's table if necessary. On success, it starts a goroutine that renews the row until unlock is
// called.
func (l *clusterLock) lock(ctx context.Context, conn *sql.Conn) error {
	err := pollUntilDone(ctx, func() (bool, error) {
		err := l.insertRow(ctx, conn)
		switch {
		case err == nil:
			return true, nil
		case dberror.Duplicate(err): // another process has the lock
			return false, nil
		case dberror.MySQLNumber(err) == mysqlNoSuchTable: // create it for the retry
			_, err = conn.ExecContext(ctx, `CREATE TABLE IF NOT EXISTS `+l.table+` (id INT NOT NULL PRIMARY KEY, owner VARBINARY(64) NOT NULL, expires_at BIGINT NOT NULL) ENGINE=InnoDB`)
		}

		return false, ignoreConflict(err)
	})
	if err != nil {
		return err
	}

	renewing, cancel := context.WithCancel(ctx)
	stopped := make(chan struct{})
	l.stopRenewal = func() {
		cancel()
		<-stopped
	}

	go func() {
		defer close(stopped)
		l.renewUntilCanceled(renewing)
	}()

	return nil
}

// insertRow deletes the lock's row if it has expired, and then inserts this owner's row.
func (l *clusterLock) insertRow(ctx context.Context, conn *sql.Conn) error {
	if err := execAndCommit(ctx, conn, `DELETE FROM `+l.table+` WHERE id = 1 AND expires_at < UNIX_TIMESTAMP()`); err != nil {
		return err
	}

	insert := `INSERT INTO ` + l.table + ` (id, owner, expires_at) VALUES (1, ?, UNIX_TIMESTAMP() + ?)`
	return execAndCommit(ctx, conn, insert, l.owner, leaseSeconds)
}

// renewUntilCanceled postpones the expiry of the lock's row until ctx is canceled. It uses a connection from the pool,
// because the lock's own connection is busy with the migration.
//
// Errors are ignored, because the next renewal may succeed. If the row does expire, another process can start the same
// migration, whose statements are all safe to repeat.
func (l *clusterLock) renewUntilCanceled(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-time.After(leaseRenewalInterval):
			update := `UPDATE ` + l.table + ` SET expires_at = UNIX_TIMESTAMP() + ? WHERE id = 1 AND owner = ?`
			_ = execAndCommit(ctx, l.db, update, leaseSeconds, l.owner)
		}
	}
}

// unlock stops the renewal, and deletes the row if this lock owns it, so it is safe to call after lock has
// failed. Cancellation closes the migration's connection, so unlock falls back to the pool. If that also fails,
// the row expires.
func (l *clusterLock) unlock(ctx context.Context, conn *sql.Conn) {
	l.stopRenewal()
	ctx, cancel := context.WithTimeout(ctx, unlockTimeout)
	defer cancel()

	for _, db := range []txBeginner{conn, l.db} {
		err := pollUntilDone(ctx, func() (bool, error) {
			err := execAndCommit(ctx, db, `DELETE FROM `+l.table+` WHERE id = 1 AND owner = ?`, l.owner)
			if err != nil {
				return false, ignoreConflict(err)
			}
			return true, nil
		})
		if err == nil {
			return
		}
	}
}

// txBeginner is a connection or a pool.
type txBeginner interface {
	BeginTx(ctx context.Context, opts *sql.TxOptions) (*sql.Tx, error)
}

// execAndCommit runs a statement in a transaction, so that it also commits if autocommit is off.
func execAndCommit(ctx context.Context, db txBeginner, statement string, args ...any) error {
	tx, err := db.BeginTx(ctx, nil)
	if err != nil {
		return err
	}

	if _, err := tx.ExecContext(ctx, statement, args...); err != nil {
		_ = tx.Rollback()
		return err
	}

	return tx.Commit()
}

// ignoreConflict returns nil if err is a conflict with another transaction, such as a deadlock or a
// lock timeout. Otherwise it returns err.
//
// Conflicts are expected when several nodes write the lock's row, and a nil error makes pollUntilDone try again.
func ignoreConflict(err error) error {
	if class := dialect.MySQL.Classify(err); class == dialect.Retryable || class == dialect.LockTimeout {
		return nil
	}
	return err
}
