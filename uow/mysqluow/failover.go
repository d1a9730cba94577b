package mysqluow

import (
	"context"
	"database/sql/driver"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/dberror"
)

// This file replaces connections after a failover. A single connection is retired by a flag. To retire all of them,
// the pool increments its generation, a counter that each connection copies when it is opened. database/sql then
// discards the outdated connections through IsValid and ResetSession.

// Error numbers of a server that no longer accepts transactions.
const (
	galeraNotReady        = 1047 // the Galera node has lost its cluster
	offlineMode           = 3032 // offline_mode, which Group Replication can set on a member that has left
	replicationHookFailed = 3100 // a replication plugin rejected the commit
	memberNotOnline       = 3796 // this and the next three come from group_replication_consistency
	waitBeforeFailed      = 3797
	waitAfterFailed       = 3798
	memberStopping        = 3799
	readOnlyTransaction   = 1792
)

// leftCluster reports whether the error number means that the node is no longer part of its
// cluster.
func leftCluster(number uint64) bool {
	switch number {
	case galeraNotReady, offlineMode, replicationHookFailed,
		memberNotOnline, waitBeforeFailed, waitAfterFailed, memberStopping:
		return true
	}
	return false
}

// retireAfterFailover keeps the pool from reusing the connection if err shows that its server no longer
// accepts writes. Such a server keeps its connections open, so the pool would otherwise never reach
// the new primary.
//
// Unless the error may be specific to this session, the pool's other connections are discarded too.
// They probably lead to the same server, and each would cost a failed transaction and a backoff.
func (c *conn) retireAfterFailover(number uint64, err error) {
	// Group Replication uses the number failedDuringCommit both for an ordinary conflict, which is retryable, and for
	// other failures of a commit. Only the latter suggest a failover.
	commitFailed := number == failedDuringCommit && dialect.MySQL.Classify(err) != dialect.Retryable

	switch {
	case number == readOnlyTransaction || commitFailed:
		c.retired = true // the cause may be specific to this session
	case leftCluster(number) || dberror.ReadOnlyServer(err):
		// Several connections to the former server can fail one after another. The first failure advances the
		// generation, and the pool opens new connections. The connections that fail later still have the old
		// generation, so their swap does nothing, and the new connections stay in service.
		c.connector.generation.CompareAndSwap(c.generation, c.generation+1)
	}
}

// isInService reports whether the connection is still in service: [conn.retireAfterFailover] has retired neither this
// connection nor its generation.
func (c *conn) isInService() bool {
	return !c.retired && c.generation == c.connector.generation.Load()
}

// IsValid reports whether the pool may keep the connection. database/sql calls it when the
// connection is released.
func (c *conn) IsValid() bool { return c.isInService() && c.driverConn.IsValid() }

// ResetSession rejects an idle connection if another connection of the pool has since detected a
// failover. database/sql calls it before it reuses a connection, and takes another after
// [driver.ErrBadConn].
func (c *conn) ResetSession(ctx context.Context) error {
	if !c.isInService() {
		return driver.ErrBadConn
	}
	return c.driverConn.ResetSession(ctx)
}
