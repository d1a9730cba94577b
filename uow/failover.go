package uow

import (
	"context"
	"errors"
)

// Renewer is an optional interface of a [Beginner] that can close its pooled connections, so that
// the next transaction reconnects.
//
// [UnitOfWork.Do] calls Renew when a read-only PostgreSQL server rejects a write. After a failover,
// connections to the former primary, now a replica, could otherwise stay in the pool indefinitely.
type Renewer interface {
	Renew(ctx context.Context)
}

// renewIfReadOnly asks the pool to replace its connections if err, the failure of a read-write transaction,
// comes from a read-only PostgreSQL server, as after a failover. See [Renewer].
func (w *UnitOfWork) renewIfReadOnly(ctx context.Context, err error) {
	renewer, ok := w.beginner.(Renewer)
	if !ok || !isFromReadOnlyServer(err) {
		return
	}

	// The renewal serves later transactions, so it runs even if this caller's context is canceled.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanupTimeout)
	defer cancel()
	renewer.Renew(ctx)
}

// isFromReadOnlyServer reports whether err comes from a read-only PostgreSQL server that rejected a write, or
// that rejected BEGIN READ WRITE, which lib/pq sends.
func isFromReadOnlyServer(err error) bool {
	const (
		readOnlyTransaction = "25006"
		featureNotSupported = "0A000"
	)

	switch sqlState(err) {
	case readOnlyTransaction:
		return true

	// A standby rejects BEGIN READ WRITE with this code. From any other statement, the code has unrelated causes.
	case featureNotSupported:
		var op *OpError
		return errors.As(err, &op) && op.Op == "begin"
	default:
		return false
	}
}

// Renew takes connections from the pool one at a time and closes those to a read-only server. It
// stops at the first writable one, because database/sql would keep returning that connection.
// SetMaxIdleConns(0) is not used, because it would overwrite the pool's idle limit.
func (b stdBeginner) Renew(ctx context.Context) {
	for range b.db.Stats().OpenConnections {
		closed, err := closeIfReadOnly(ctx, b.postgresPool())
		if err != nil { // the next rejected write calls Renew again
			return
		}
		if !closed {
			return
		}
	}
}

// closeIfReadOnly checks out a connection, and discards it if its server is read-only or the check fails. Any other
// connection returns to the pool. closed is true only for a read-only server.
func closeIfReadOnly(ctx context.Context, pool *watchedPool) (closed bool, err error) {
	conn, err := pool.acquire(ctx)
	if err != nil {
		return false, err
	}
	defer func() { _ = conn.Close() }()

	const readOnlyQuery = `SELECT pg_is_in_recovery() OR current_setting('transaction_read_only')::boolean`
	if err := conn.QueryRowContext(ctx, readOnlyQuery).Scan(&closed); err != nil {
		conn.discard()
		return closed, err
	}

	if closed {
		conn.discard()
	}
	return closed, nil
}
