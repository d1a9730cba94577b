package console_test

import (
	"context"
	"database/sql"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/console"
	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/migrate"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// counted counts what the database is asked: each query, and the beginning and the end of each transaction.
type counted struct {
	uow.Beginner
	n *atomic.Int64
}

func (c counted) Look(ctx context.Context, query string, args ...any) (uow.Rows, error) {
	c.n.Add(1)
	return c.Beginner.(uow.Looker).Look(ctx, query, args...)
}

func (c counted) Begin(ctx context.Context, opts sql.TxOptions) (uow.Conn, error) {
	c.n.Add(2)
	conn, err := c.Beginner.Begin(ctx, opts)
	return countedConn{conn, c.n}, err
}

type countedConn struct {
	uow.Conn
	n *atomic.Int64
}

func (c countedConn) Query(ctx context.Context, query string, args ...any) (uow.Rows, error) {
	c.n.Add(1)
	return c.Conn.Query(ctx, query, args...)
}

// E9: a page that is left open with the shortest refresh asks the database less than once a second, and nothing once it is closed for an hour.
func TestE9_OpenPageCostsLittle(t *testing.T) {
	for _, path := range []string{"/", "/failures", "/inbox", "/outbox?state=waiting", "/inbox?state=retrying", "/outbox?state=retrying"} {
		t.Run(path, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				db, err := sql.Open("sqlite", "file:"+filepath.Join(t.TempDir(), "test.db")+"?_txlock=immediate&_pragma=journal_mode(WAL)")
				require.NoError(t, err)
				defer func() { require.NoError(t, db.Close()) }()
				require.NoError(t, migrate.Up(t.Context(), db, dialect.SQLite))
				refresh, open := 10*time.Second, 30*time.Minute
				if strings.HasSuffix(path, "retrying") { // these lists scan past scheduled messages
					open = 2 * time.Minute // the scan is slow, and costs the same on every refresh
					_, err = db.Exec(`WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 6000)
						INSERT INTO outbox_messages (topic, message_id, payload, metadata, due_at) SELECT 'orders', i, x'', '{}', (unixepoch() + 86400) * 1000000 FROM n;
						INSERT INTO inbox_stored (consumer, topic, message_id, payload, metadata, due_at)
						SELECT 'billing', topic, message_id, payload, metadata, due_at FROM outbox_messages`)
					require.NoError(t, err)
				}
				var n atomic.Int64
				work := uow.New(counted{uow.SQL(db), &n}, dialect.SQLite)
				page, err := console.New(console.Config{
					Inbox: inboxstore.New(work), Outbox: outboxstore.New(work), Access: func(*http.Request) console.Access { return console.ReadOnly },
				})
				require.NoError(t, err)
				for range open / refresh {
					w := httptest.NewRecorder()
					page.ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), http.MethodGet, path, nil))
					require.Equal(t, http.StatusOK, w.Code, w.Body)
					time.Sleep(refresh)
				}
				require.Positive(t, n.Load())
				require.Less(t, n.Load(), int64(open/time.Second))
				time.Sleep(2 * time.Hour)
				n.Store(0)
				time.Sleep(time.Hour)
				require.Zero(t, n.Load())
			})
		})
	}
}
