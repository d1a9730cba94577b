package uow

import (
	"context"
	"database/sql"
	"encoding/binary"
	"errors"
	"sync/atomic"
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/db/sqlitetemp"
	"github.com/watermill-inbox/watermill-inbox/internal/introspect"
)

// This file compensates for the differences that [introspect.Driver] describes.

// poolDriver describes the driver of a database/sql pool.
type poolDriver struct {
	atomic.Pointer[introspect.Driver]
	identified atomic.Bool // the description is final, so identifyFromConn does nothing
}

// driverOf identifies the driver of db without connecting. db may be nil. If the driver is not recognized, the result
// holds a default description until identifyFromConn sees a connection.
func driverOf(db *sql.DB) *poolDriver {
	d := new(poolDriver)
	found, recognized := introspect.DriverOf(nil) // the default description
	if db != nil {
		found, recognized = introspect.DriverOf(db.Driver())
	}
	d.Store(found)
	d.identified.Store(recognized)
	return d
}

// identifyFromConn stores the description of the driver to which the connection native belongs. It is needed if the
// application wraps the driver, so that driverOf could not recognize it. Only the first connection is inspected.
func (d *poolDriver) identifyFromConn(native any) {
	if !d.identified.Load() && native != nil {
		d.Store(introspect.DriverOfConn(native))
		d.identified.Store(true)
	}
}

// respellRemedy rewrites the connection parameters that a remedy mentions into the syntax of the pool's driver, because
// the SQLite drivers name the same settings differently.
func (w *UnitOfWork) respellRemedy(remedy string) string {
	if std, ok := w.beginner.(stdBeginner); ok {
		return std.driver.Load().RespellRemedy(remedy)
	}
	return remedy
}

// rollBackIfAborted sends a harmless statement before a commit, to learn whether PostgreSQL has aborted the
// transaction. If that statement fails, rollBackIfAborted rolls back and returns the error. It is for a driver that
// would report the commit of an aborted transaction as a success.
func (c *stdConn) rollBackIfAborted(ctx context.Context) error {
	// The statement sets a variable that has no meaning, because it must return no rows. Suppose that the application
	// has left rows open. The driver then takes the rest of those rows for this statement's response. When the
	// application's rows are closed, they consume the real response in turn.
	_, err := c.tx.ExecContext(ctx, "SET LOCAL watermill_inbox.committing TO on")
	if err != nil {
		_ = c.Rollback(ctx) // fails if the driver has closed the connection, which also rolls back
	}
	return mapEnded(err)
}

// cancelStatement asks PostgreSQL to cancel the statement of a closed connection. The server would otherwise
// hold the transaction's locks until that statement ends. A failure has only that effect, so it is ignored.
func cancelStatement(ctx context.Context, native any) {
	// Only bun's driver needs this function. target is nil if its private fields cannot be read. The error is dropped.
	// Startup does not report it either, as it does for other dependencies, because that report would make startup fail
	// under Strict.
	target, _ := introspect.BunCancelTarget(native)
	if target == nil {
		return
	}

	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second) // short, because the database may be unavailable
	defer cancel()

	conn, err := target.Dial(ctx)
	if err != nil {
		return
	}
	defer func() { _ = conn.Close() }()

	stop := context.AfterFunc(ctx, func() { _ = conn.Close() })
	defer stop()

	// See CancelRequest in https://www.postgresql.org/docs/current/protocol-message-formats.html
	const (
		requestLength     = 16
		cancelRequestCode = 80877102
	)
	request := [...]uint32{requestLength, cancelRequestCode, target.PID, target.Secret}
	if err := binary.Write(conn, binary.BigEndian, request); err != nil {
		return
	}

	// The server closes the connection when it has processed the request.
	_, _ = conn.Read(make([]byte, 1))
}

// beginOnPinnedConn begins a SQLite transaction on a connection that stays checked out until after the commit.
//
// Some drivers leave the transaction open after a failed commit. database/sql would return that connection to the pool
// with its locks. Holding the connection lets withRollbackOnFailure end the transaction first. Without a temporary
// directory, the connection is also set up before BEGIN.
func (b stdBeginner) beginOnPinnedConn(ctx context.Context, opts sql.TxOptions) (Conn, error) {
	held, err := b.checkOut(ctx)
	if err != nil {
		return nil, err
	}

	if b.lacksTempDir {
		if err := sqlitetemp.UseMemory(ctx, held.Conn); err != nil {
			_ = held.Close()
			return nil, err
		}
	}

	conn, err := b.beginOn(ctx, opts, held)
	if err != nil {
		_ = held.Close()
	}

	return conn, err
}

// withRollbackOnFailure wraps send, which commits or rolls back, so that ROLLBACK is sent on the same connection if
// send fails. The transaction must come from beginOnPinnedConn, which sets c.watched to that connection. SQLite keeps a
// transaction open if a deferred constraint or a reader's lock rejects its commit, or if a late cancellation interrupts
// its rollback.
func (c *stdConn) withRollbackOnFailure(send func() error) func() error {
	return func() error {
		err := send()
		// ErrTxDone means that the transaction had already ended, so send has not reached the driver.
		if err != nil && !errors.Is(err, sql.ErrTxDone) {
			_, _ = c.watched.ExecContext(context.Background(), "ROLLBACK") // fails if SQLite has rolled back
		}
		return err
	}
}
