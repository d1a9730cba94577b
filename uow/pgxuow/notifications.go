package pgxuow

import (
	"context"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/watermill-inbox/watermill-inbox/internal/db/notify"
	"github.com/watermill-inbox/watermill-inbox/internal/db/txmark"
	"github.com/watermill-inbox/watermill-inbox/internal/introspect"
)

// Pool returns the key by which package notify recognizes the pool. All units of work on one pool share a single
// listening connection.
func (b beginner) Pool() any { return b.pool }

// ExecOnPool sends a NOTIFY for package notify, outside any transaction.
func (b beginner) ExecOnPool(ctx context.Context, statement string) error {
	// Without OutsideTransaction, a [Guard] on the pool could reject the call for bypassing a unit of work.
	_, err := b.pool.Exec(txmark.OutsideTransaction(ctx), statement)
	return err
}

// Dedicated opens the connection on which package notify listens, and closes it when the callback returns. That
// connection is outside the pool, because it stays in use indefinitely.
func (b beginner) Dedicated(ctx context.Context, use func(notify.Conn) error) error {
	cfg := b.pool.Config()              // a copy
	cfg.ConnConfig.OnNotification = nil // the application's callback would take the notifications

	conn, err := connectOutsidePool(ctx, b.pool, cfg)
	if err != nil {
		return err
	}

	// ctx is usually canceled by now, so Close gets a separate timeout. The timeout is short, because the server may be
	// unresponsive.
	defer func() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
		defer cancel()
		_ = conn.Close(ctx)
	}()

	listening := notify.Conn{
		PID: conn.PgConn().PID(),
		Exec: func(ctx context.Context, statement string) (int64, error) {
			tag, err := conn.Exec(ctx, statement)
			return tag.RowsAffected(), err
		},
		Wait: func(ctx context.Context) (string, error) {
			n, err := conn.WaitForNotification(ctx)
			if n == nil {
				return "", err
			}
			return n.Payload, err
		},
	}

	// If a connection has a notification callback, pgx passes notifications to it instead of returning them from
	// WaitForNotification. A callback from pgx's Connect2 options cannot be removed, so read the protocol directly.
	if introspect.HasConnect2OnNotification(cfg.ConnConfig) {
		listening.Wait = func(ctx context.Context) (string, error) { return readNotification(ctx, conn.PgConn()) }
	}

	return use(listening)
}

// readNotification returns the payload of the next notification, without calling the callbacks of conn. It skips all
// other protocol messages, except for an error. After an error, the caller must close conn, whose read deadline may
// have expired.
func readNotification(ctx context.Context, conn *pgconn.PgConn) (string, error) {
	// Receive takes no context, so a deadline in the past interrupts it.
	stop := context.AfterFunc(ctx, func() { _ = conn.Conn().SetReadDeadline(time.Now()) })
	defer stop()

	for {
		received, err := conn.Frontend().Receive()
		if err != nil {
			if ended := ctx.Err(); ended != nil {
				return "", ended
			}
			return "", err
		}

		switch received := received.(type) {
		case *pgproto3.NotificationResponse:
			return received.Payload, nil
		case *pgproto3.ErrorResponse:
			return "", pgconn.ErrorResponseToPgError(received)
		}
	}
}
