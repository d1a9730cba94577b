//go:build extended

package retries_test

import (
	"context"
	"database/sql"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/uow"
)

// startHolder is a driver that calls hold before it commits the start of a delivery.
type startHolder struct {
	uow.Beginner
	hold func(context.Context)
}

func (h startHolder) Begin(ctx context.Context, opts sql.TxOptions) (uow.Conn, error) {
	conn, err := h.Beginner.Begin(ctx, opts)
	return &startConn{Conn: conn, hold: h.hold}, err
}

type startConn struct {
	uow.Conn
	hold    func(context.Context)
	isStart bool
}

func (c *startConn) Query(ctx context.Context, query string, args ...any) (uow.Rows, error) {
	c.observe(query)
	return c.Conn.Query(ctx, query, args...)
}

func (c *startConn) Exec(ctx context.Context, query string, args ...any) (int64, error) {
	c.observe(query)
	return c.Conn.Exec(ctx, query, args...)
}

func (c *startConn) observe(query string) {
	c.isStart = c.isStart || strings.Contains(strings.ToLower(query), "lease_owner = replace(")
}

func (c *startConn) Commit(ctx context.Context) error {
	if c.isStart {
		c.hold(ctx)
	}
	return c.Conn.Commit(ctx)
}

// A renewal skips the row that the start of its own delivery locks.
func TestB4_StartLosesNoLease(t *testing.T) {
	onEngines(t, func(t *testing.T, a *app) {
		l := newLeaseApp(a)
		l.counter.Beginner = startHolder{Beginner: l.counter.Beginner, hold: l.hold}
		l.accept(msg("m1"))
		l.startInMode("leased")
		l.await("the start", l.held.Load)
		l.awaitRenewal()

		l.release()
		require.Equal(t, []string{"m1"}, l.finish())
		l.requireNoAlarm()
	}, "postgres", "mariadb") // on SQLite, the renewal waits for the transaction
}
