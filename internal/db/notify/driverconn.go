package notify

import (
	"bytes"
	"context"
	"database/sql/driver"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/ThreeDotsLabs/watermill"

	"github.com/watermill-inbox/watermill-inbox/internal/introspect"
	"github.com/watermill-inbox/watermill-inbox/internal/observe/logline"
)

// FromDriver returns a Conn for a connection of lib/pq or pgx. The caller must have exclusive use
// of conn, and must close it afterward.
//
// It also recognizes wrappers that embed the driver's connection, such as those of tracing
// libraries. A connection from stdlib.OpenDBFromPool is not used, because listening would occupy a
// connection of the pgx pool.
func FromDriver(conn any) (Conn, error) {
	c, err := introspect.Postgres(conn)
	if err != nil {
		return Conn{}, err
	}

	switch {
	case c == nil: // neither lib/pq nor pgx
		return Conn{}, fmt.Errorf("%w with the driver connection %T", errors.ErrUnsupported, conn)
	case c.Borrowed: // listening would keep the connection from the pgx pool
		return Conn{}, fmt.Errorf("%w on a *sql.DB that borrows its connections from a pgx pool", errors.ErrUnsupported)
	case c.Wait != nil: // pgx, which can wait for notifications itself
		return Conn{PID: c.PID, Exec: execOn(c.Execer), Wait: c.Wait}, nil
	}

	return fromPQ(c), nil
}

// CheckDriver opens and closes a connection as a listener would. It logs [logline.Unreadable] if the library cannot
// read that connection, because the internals of lib/pq, pgx or database/sql have changed. It ignores connection
// failures, which the listener reports later.
//
// The listener connects in the background, so its own warning cannot fail startup. Under Strict, the router therefore
// calls CheckDriver during startup. n may be nil.
func (n *Notifier) CheckDriver(ctx context.Context, logger watermill.LoggerAdapter) {
	if n == nil {
		return
	}

	ctx, cancel := context.WithTimeout(ctx, statementTimeout)
	defer cancel()

	result := make(chan error, 1)
	go func() { result <- n.cfg.Driver.Dedicated(ctx, func(Conn) error { return nil }) }()

	select {
	case err := <-result:
		logline.IfUnreadable(logger, err, pollsInstead)
	case <-ctx.Done(): // some drivers cannot interrupt a connection attempt
	}
}

// pollsInstead is the consequence that the warning about an unreadable driver states.
const pollsInstead = "The process cannot listen for notifications, so it polls. No message is lost."

// execOn returns the Exec function of a Conn. It bypasses the wrappers of conn.
func execOn(conn driver.ExecerContext) func(context.Context, string) (int64, error) {
	return func(ctx context.Context, statement string) (int64, error) {
		result, err := conn.ExecContext(ctx, statement, nil)
		if err != nil {
			return 0, err
		}
		return result.RowsAffected()
	}
}

// fromPQ reads from the socket of a lib/pq connection. The driver's own Listener needs a connection
// string, which a pool with a custom connector does not have.
func fromPQ(c *introspect.PostgresConn) Conn {
	// interruptOn makes a blocked read fail when ctx is canceled. The deadline is never reset, so the connection is
	// unusable afterward.
	interruptOn := func(ctx context.Context) (stop func() bool) {
		return context.AfterFunc(ctx, func() { _ = c.Socket.SetReadDeadline(time.Now()) })
	}
	return Conn{
		PID: c.PID,
		Exec: func(ctx context.Context, statement string) (int64, error) {
			stop := interruptOn(ctx)
			defer stop()

			// lib/pq does not get the cancellation, because it would send a cancel request and keep waiting for the
			// server. The read deadline that interruptOn sets ends that wait even if the server is unresponsive.
			return execOn(c.Execer)(context.WithoutCancel(ctx), statement)
		},
		Wait: func(ctx context.Context) (string, error) {
			stop := interruptOn(ctx)
			defer stop()
			return readNotification(c.Reader)
		},
	}
}

// maxMessageSize is far above the size of any message that the server sends to an idle connection.
const maxMessageSize = 1 << 20

// These constants describe PostgreSQL's wire protocol.
const (
	notificationResponse = 'A' // a message type
	lengthSize           = 4
	processIDSize        = 4
)

// readNotification returns the payload of the next NotificationResponse, and skips other messages.
// See https://www.postgresql.org/docs/current/protocol-message-formats.html.
func readNotification(r io.Reader) (string, error) {
	for {
		var header [1 + lengthSize]byte // the type, and a length that includes itself
		if _, err := io.ReadFull(r, header[:]); err != nil {
			return "", fmt.Errorf("read a notification: %w", err)
		}

		// A length below lengthSize wraps around, and so also exceeds maxMessageSize.
		size := binary.BigEndian.Uint32(header[1:]) - lengthSize
		if size > maxMessageSize {
			return "", fmt.Errorf("read a notification: the server sent a message of %d bytes", size)
		}

		body := make([]byte, size)
		if _, err := io.ReadFull(r, body); err != nil {
			return "", fmt.Errorf("read a notification: %w", err)
		}

		// The body is a process ID, then the channel and the payload, each ending in NUL.
		if header[0] == notificationResponse && size > processIDSize {
			_, payload, _ := bytes.Cut(body[processIDSize:size-1], []byte{0})
			return string(payload), nil
		}
	}
}
