package messages

import (
	"bytes"
	"context"
	"database/sql"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/cli"
	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/operator"
	"github.com/watermill-inbox/watermill-inbox/migrate"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// countingPool counts statements, including the start and the end of each transaction.
type countingPool struct {
	uow.Beginner
	statements *atomic.Int64
}

func (p countingPool) Look(ctx context.Context, query string, args ...any) (uow.Rows, error) {
	p.statements.Add(1)
	return p.Beginner.(uow.Looker).Look(ctx, query, args...)
}

func (p countingPool) Begin(ctx context.Context, opts sql.TxOptions) (uow.Conn, error) {
	p.statements.Add(2)
	conn, err := p.Beginner.Begin(ctx, opts)
	return countingConn{Conn: conn, statements: p.statements}, err
}

type countingConn struct {
	uow.Conn
	statements *atomic.Int64
}

func (c countingConn) Query(ctx context.Context, query string, args ...any) (uow.Rows, error) {
	c.statements.Add(1)
	return c.Conn.Query(ctx, query, args...)
}

func (c countingConn) Exec(ctx context.Context, query string, args ...any) (int64, error) {
	c.statements.Add(1)
	return c.Conn.Exec(ctx, query, args...)
}

// A confirmation at a terminal costs the most, because the dry run is repeated after it.
func TestF5_EraseWorksInPages(t *testing.T) {
	db, err := sql.Open("sqlite", "file:"+filepath.Join(t.TempDir(), "test.db")+"?_txlock=immediate&_pragma=journal_mode(WAL)")
	require.NoError(t, err)
	defer db.Close()

	require.NoError(t, migrate.Up(t.Context(), db, dialect.SQLite))
	_, err = db.Exec(`WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 50000)
		INSERT INTO inbox_stored (consumer, topic, message_id, tenant_id, payload, metadata, state, rejections, last_error, finished_at)
		SELECT 'billing', 'orders', 'm-' || i, 'tenant-' || (i % 50), x'7b7d', '{}', 'dead', 3, 'no rate', i FROM n`)
	require.NoError(t, err)

	var statements atomic.Int64
	work := uow.New(countingPool{Beginner: uow.SQL(db, uow.Unprepared()), statements: &statements}, dialect.SQLite)
	eraser := operator.Eraser{Inbox: inboxstore.New(work), Outbox: outboxstore.New(work)}

	var stdout, stderr bytes.Buffer
	app := &cli.App{
		Stdin: strings.NewReader("yes\n"), StdinIsTerminal: true, Stdout: &stdout, Stderr: &stderr,
		Getenv: func(string) string { return "" },
	}

	require.NoError(t, runErasure(t.Context(), app, eraser, inbox.Erasure{Tenant: "tenant-7"}, "tenant=tenant-7"))

	require.Contains(t, stderr.String(), "and 900 more")
	require.Equal(t, 1000, strings.Count(stdout.String(), "canceled: dead message"))
	t.Log("statements:", statements.Load())
	require.Less(t, statements.Load(), int64(1500))
}
