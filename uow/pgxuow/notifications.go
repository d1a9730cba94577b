package pgxuow

import (
	"context"
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/notify"
)

// Pool implements [notify.Driver].
func (b beginner) Pool() any { return b.pool }

// ExecOnPool implements [notify.Driver].
func (b beginner) ExecOnPool(ctx context.Context, statement string) error {
	_, err := b.pool.Exec(ctx, statement)
	return err
}

// Dedicated implements [notify.Driver].
func (b beginner) Dedicated(ctx context.Context, use func(notify.Conn) error) error {
	cfg := b.pool.Config()              // a copy
	cfg.ConnConfig.OnNotification = nil // the application's callback would take the notifications
	conn, err := connect(ctx, cfg)
	if err != nil {
		return err
	}
	defer func() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
		defer cancel()
		_ = conn.Close(ctx)
	}()
	return use(notify.Conn{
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
	})
}
