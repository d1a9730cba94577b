package console_test

import (
	"context"
	"database/sql"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

func TestRetryOfAQueryRepeatsNoRow(t *testing.T) {
	// The bench has the dead messages m-1 to m-3.
	failingOnceAfter := func(t *testing.T, rows int) *bench {
		b := openBench(t, dialect.SQLite, "sqlite", sqliteFile(t))
		b.many(t, 3)

		pool := &busyOncePool{Beginner: uow.SQL(b.db), rowsBeforeError: rows}
		b.cfg.Inbox = inboxstore.New(uow.New(pool, dialect.SQLite))
		b.mount(t)
		return b
	}

	t.Run("an error before the first row is retried", func(t *testing.T) {
		b := failingOnceAfter(t, 0)

		page := b.get(t, "confirm?box=inbox&action=discard&all=1", http.StatusOK)

		require.Contains(t, page, `name="count" value="3"`)
	})

	t.Run("an error after the first row is reported", func(t *testing.T) {
		b := failingOnceAfter(t, 2)

		page := b.get(t, "confirm?box=inbox&action=discard&all=1", http.StatusServiceUnavailable)

		require.Contains(t, page, "A query failed")
	})
}

// busyOncePool interrupts the first query of the dead list with a retryable error. It does not implement uow.Looker,
// so every query runs in a transaction.
type busyOncePool struct {
	uow.Beginner
	rowsBeforeError int
	hasFailed       atomic.Bool
}

func (p *busyOncePool) Begin(ctx context.Context, opts sql.TxOptions) (uow.Conn, error) {
	conn, err := p.Beginner.Begin(ctx, opts)
	if err != nil {
		return nil, err
	}
	return busyOnceConn{Conn: conn, pool: p}, nil
}

type busyOnceConn struct {
	uow.Conn
	pool *busyOncePool
}

func (c busyOnceConn) Query(ctx context.Context, query string, args ...any) (uow.Rows, error) {
	rows, err := c.Conn.Query(ctx, query, args...)
	if err != nil {
		return nil, err
	}

	listsDead := strings.Contains(query, "ORDER BY at DESC") && args[0] == "dead"
	if listsDead && c.pool.hasFailed.CompareAndSwap(false, true) {
		return &interruptedRows{Rows: rows, left: c.pool.rowsBeforeError}, nil
	}

	return rows, nil
}

// interruptedRows ends with a busyError after the given number of rows.
type interruptedRows struct {
	uow.Rows
	left int
}

func (r *interruptedRows) Next() bool {
	r.left--
	return r.left >= 0 && r.Rows.Next()
}

func (*interruptedRows) Err() error { return busyError{} }

// busyError has the code SQLITE_BUSY.
type busyError struct{}

func (busyError) Error() string { return "database is locked" }
func (busyError) Code() int     { return 5 }
