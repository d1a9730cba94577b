package console_test

import (
	"context"
	"database/sql"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/console"
	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// counted counts what the database is asked: each query, and the beginning and the end of each transaction.
type counted struct {
	uow.Beginner
	n, delay *atomic.Int64
}

func (c counted) Look(ctx context.Context, query string, args ...any) (uow.Rows, error) {
	c.n.Add(1)
	time.Sleep(time.Duration(c.delay.Load()))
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
	const (
		inbox  = "inbox_stored (consumer, topic, message_id, payload, metadata, due_at) SELECT 'billing',"
		outbox = "outbox_messages (topic, message_id, payload, metadata, due_at) SELECT"
	)
	// These pages count scheduled messages or scan past them.
	scanned := map[string][]string{"/?range=1h": {inbox, outbox}, "/inbox?state=retrying": {inbox}, "/outbox?state=retrying": {outbox}}
	for _, path := range []string{"/", "/?range=1h", "/failures", "/inbox", "/outbox?state=waiting", "/inbox?state=retrying", "/outbox?state=retrying"} {
		t.Run(path, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				db := openMigrated(t, dialect.SQLite, "sqlite", sqliteFile(t))
				refresh, open := 10*time.Second, 3*time.Minute // longer than any result is cached
				for _, into := range scanned[path] {
					open = time.Minute // the scan is slow, and costs the same on every refresh
					_, err := db.Exec(`WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 6000)
						INSERT INTO ` + into + ` 'orders', i, x'', '{}', (unixepoch() + 86400) * 1000000 FROM n`)
					require.NoError(t, err)
				}
				var n, delay atomic.Int64
				work := uow.New(counted{uow.SQL(db), &n, &delay}, dialect.SQLite)
				page, err := console.New(console.Config{
					Inbox: inboxstore.New(work), Outbox: outboxstore.New(work), Access: func(*http.Request) console.Access { return console.ReadOnly },
				})
				require.NoError(t, err)
				var queries int64 // until the last request; the next sample is due exactly when the loop ends
				for range open / refresh {
					w := httptest.NewRecorder()
					page.ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), http.MethodGet, path, nil))
					require.Equal(t, http.StatusOK, w.Code, w.Body)
					queries = n.Load()
					time.Sleep(refresh)
				}
				require.Positive(t, queries)
				require.Less(t, queries, int64(open/time.Second))

				// Slow queries make the console sample less often, and empty tables make each sample cheap.
				delay.Store(int64(4 * time.Second))
				_, err = db.Exec(`DELETE FROM inbox_stored; DELETE FROM outbox_messages`)
				require.NoError(t, err)
				time.Sleep(70 * time.Minute)
				n.Store(0)
				time.Sleep(time.Hour)
				require.Zero(t, n.Load())
			})
		})
	}
}
