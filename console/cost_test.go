package console_test

import (
	"context"
	"crypto/rand"
	"database/sql"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/console"
	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/premigrated"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// counted counts database calls: each query, and the start and end of each transaction.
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

func (c countedConn) Exec(ctx context.Context, query string, args ...any) (int64, error) {
	c.n.Add(1)
	return c.Conn.Exec(ctx, query, args...)
}

// countedPage returns a console on db, and the number of its round trips. Each query outside a transaction takes the time in delay.
func countedPage(t *testing.T, db *sql.DB, d dialect.Dialect) (get func(path string), n, delay *atomic.Int64) {
	n = new(atomic.Int64)
	delay = new(atomic.Int64)
	work := uow.New(counted{uow.SQL(db), n, delay}, d)
	page, err := console.New(console.Config{
		Inbox: inboxstore.New(work), Outbox: outboxstore.New(work), Access: func(*http.Request) console.Access { return console.Operator },
	})
	require.NoError(t, err)

	return func(path string) {
		w := httptest.NewRecorder()
		page.ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), http.MethodGet, path, nil))
		require.Equal(t, http.StatusOK, w.Code, w.Body)
	}, n, delay
}

// E9: the console stops querying an hour after the last request.
func TestE9_ClosedPageCostsNothing(t *testing.T) {
	for _, path := range []string{"/", "/inbox?state=retrying"} {
		synctest.Test(t, func(t *testing.T) {
			get, n, delay := countedPage(t, openMigrated(t, "sqlite", sqliteFile(t)), dialect.SQLite)
			get(path)
			delay.Store(int64(4 * time.Second)) // slow queries make the console sample less often
			time.Sleep(50 * time.Minute)
			n.Store(0)

			time.Sleep(20 * time.Minute)
			require.Positive(t, n.Swap(0))

			time.Sleep(time.Hour)
			require.Zero(t, n.Load())
		})
	}
}

// E9: a failed query aborts a transaction that a page's queries share. The page still shows the other results.
func TestE9_SharedTransactionSurvivesAFailedQuery(t *testing.T) {
	b := openBench(t, dialect.Postgres, "postgres", premigrated.PostgresDSN(t))
	b.db.SetMaxOpenConns(1)
	b.stage(t, "orders", "sent")

	// The queries of these tables then fail for another reason than a missing table.
	for _, table := range []string{"inbox_schema_attempts", "inbox_schema_activity"} {
		_, err := b.db.Exec(fmt.Sprintf(`ALTER TABLE %[1]s RENAME TO %[1]s_real;
			CREATE VIEW %[1]s AS SELECT * FROM %[1]s_real WHERE 1 / 0 = 0`, table))
		require.NoError(t, err)
	}

	require.Contains(t, b.get(t, "outbox/1", http.StatusOK), ">payload<")
	require.Contains(t, b.get(t, "", http.StatusOK), "The activity could not be read")
	require.NotContains(t, b.log.String(), "aborted")
}

// interleaved calls a function with the error of each begin, and of each query in a transaction.
type interleaved struct {
	uow.Beginner
	after func(error)
}

func (i interleaved) Begin(ctx context.Context, opts sql.TxOptions) (uow.Conn, error) {
	conn, err := i.Beginner.Begin(ctx, opts)
	i.after(err)
	return interleavedConn{conn, i.after}, err
}

type interleavedConn struct {
	uow.Conn
	after func(error)
}

func (c interleavedConn) Query(ctx context.Context, query string, args ...any) (uow.Rows, error) {
	rows, err := c.Conn.Query(ctx, query, args...)
	c.after(err)
	return rows, err
}

// E9: a message that is added during a shared transaction must not look scheduled.
func TestE9_SharedTransactionShowsNoNewMessageAsScheduled(t *testing.T) {
	t.Parallel()
	b := openBench(t, dialect.Postgres, "postgres", premigrated.PostgresDSN(t))
	work := uow.New(interleaved{uow.SQL(b.db), func(error) { b.stage(t, "orders", "new-"+rand.Text()) }}, dialect.Postgres)
	b.cfg.Inbox = inboxstore.New(work)
	b.cfg.Outbox = outboxstore.New(work)
	b.mount(t)
	b.get(t, "", http.StatusOK) // fills the cache, so the list starts no background query
	require.NotContains(t, b.get(t, "outbox?state=scheduled", http.StatusOK), "new-")
	require.Contains(t, b.get(t, "outbox?state=pending", http.StatusOK), "new-")
}

// E9: a query that fails the page is not repeated. It may have run until the server's statement_timeout.
func TestE9_SharedTransactionRunsAFailingQueryOnce(t *testing.T) {
	t.Parallel()

	b := openBench(t, dialect.Postgres, "postgres", premigrated.PostgresDSN(t))
	b.die(t, "billing", "dead", "no rate")
	_, err := b.db.Exec(`CREATE FUNCTION time_out() RETURNS bool LANGUAGE plpgsql STABLE AS 'BEGIN RAISE query_canceled; END';
		ALTER TABLE outbox_messages RENAME TO renamed;
		CREATE VIEW outbox_messages AS SELECT * FROM renamed WHERE time_out()`)
	require.NoError(t, err)

	for _, path := range []string{"inbox/1", "outbox", "find?id=dead"} {
		failed := 0
		work := uow.New(interleaved{uow.SQL(b.db), func(err error) {
			if err != nil {
				failed++
			}
		}}, dialect.Postgres)

		b.cfg.Inbox = inboxstore.New(work)
		b.cfg.Outbox = outboxstore.New(work)
		b.mount(t)
		b.get(t, path, http.StatusServiceUnavailable)
		require.Equal(t, 1, failed, path)
	}
}

// E9: a page is read again without the shared transaction if the server ends that transaction.
func TestE9_SharedTransactionSurvivesItsTimeout(t *testing.T) {
	t.Parallel()
	t.Run("idle timeout", func(t *testing.T) { survivesSharedError(t, "25P03") })
	t.Run("admin shutdown code", func(t *testing.T) { survivesSharedError(t, "57P01") })
}

func survivesSharedError(t *testing.T, sqlState string) {
	b := openBench(t, dialect.Postgres, "postgres", premigrated.PostgresDSN(t))
	b.stage(t, "orders", "pending")

	// Queries on the outbox fail until the table ending is emptied.
	_, err := b.db.Exec(`CREATE FUNCTION end_shared() RETURNS bool LANGUAGE plpgsql STABLE AS 'BEGIN
			IF (SELECT count(*) FROM ending) > 0 THEN RAISE SQLSTATE ''` + sqlState + `''; END IF; RETURN true; END';
		CREATE TABLE ending AS SELECT 1;
		ALTER TABLE outbox_messages RENAME TO renamed;
		CREATE VIEW outbox_messages AS SELECT * FROM renamed WHERE end_shared()`)
	require.NoError(t, err)

	var ended atomic.Bool
	repair := sync.OnceFunc(func() {
		_, err := b.db.Exec(`DELETE FROM ending`)
		assert.NoError(t, err)
		ended.Store(true)
	})

	work := uow.New(interleaved{uow.SQL(b.db), func(err error) {
		// A background query can outlive the test, and then fails with another error.
		var server interface{ SQLState() string }
		if errors.As(err, &server) && server.SQLState() == sqlState {
			repair()
		}
	}}, dialect.Postgres)

	b.cfg.Inbox = inboxstore.New(work)
	b.cfg.Outbox = outboxstore.New(work)
	b.mount(t)
	require.Contains(t, b.get(t, "outbox?state=pending", http.StatusOK), "orders")
	require.True(t, ended.Load())
}
