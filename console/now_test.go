package console_test

import (
	"html"
	"io"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/queuetest"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/premigrated"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// The overview includes a consumer whose messages all fail, because operators look for it first.
func TestE1_NowShowsAConsumerThatOnlyFails(t *testing.T) {
	b := onSQLite(t)
	_, err := inboxtest.Protocol(b.inbox).Fail(t.Context(), delivery.Failure{Consumer: "mailing", MessageID: "m", Topic: "orders", Error: "no server"})
	require.NoError(t, err)
	require.Contains(t, b.get(t, "", http.StatusOK), `inbox?state=retrying&consumer=mailing"`)
}

// A count whose query timed out is not shown as 0.
func TestE1_NowShowsNoZeroForWhatWasNotRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var slow atomic.Bool
		b := slowly(t, func(query string) time.Duration {
			if slow.Load() && strings.Contains(query, "last_error") {
				return 5 * time.Second
			}
			return 0
		})

		b.die(t, "billing", "m", "no rate")
		slow.Store(true)
		page := b.get(t, "", http.StatusOK)
		require.NotContains(t, html.UnescapeString(page), `<a href="./inbox?state=dead&consumer=billing">0</a>`, "there is one")
	})
}

// keyed inserts 10,000 messages that share an ordering key and are due in an hour. One more message
// has another key and is an hour overdue.
func (b *bench) keyed(t *testing.T) {
	t.Helper()
	_, err := b.db.Exec(`WITH RECURSIVE n(i) AS (SELECT 0 UNION ALL SELECT i + 1 FROM n WHERE i < 10000)
		INSERT INTO inbox_stored (consumer, topic, message_id, payload, metadata, ordering_key, due_at)
		SELECT 'billing', iif(i < 10000, 'orders', 'refunds'), 'm-' || i, x'7b7d', '{}', iif(i < 10000, 'a', 'b'),
		       CAST(unixepoch('subsec') * 1000000 AS INTEGER) + iif(i < 10000, 1, -1) * 3600000000 FROM n`)
	require.NoError(t, err)
}

// A pending message behind 10,000 scheduled messages with an ordering key must not result in a count
// of 0 or an empty list.
func TestE1_MoreThanTenThousandWithOrderingKeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { // the fake clock keeps the page's timeout from expiring
		b := openBench(t, dialect.SQLite, "sqlite", sqliteFile(t))
		b.keyed(t)
		require.NotContains(t, html.UnescapeString(b.get(t, "", http.StatusOK)), `<a href="./inbox?state=pending&consumer=billing">0</a>`, "one has waited for an hour")

		for _, query := range []string{"", "&topic=refunds"} {
			require.NotContains(t, b.get(t, "inbox?state=pending"+query, http.StatusOK), "No message ", "m-10000 waits")
		}
	})
}

// An oversized form or a timeout is not reported or logged as a database failure.
func TestE1_DatabaseIsBlamedForItsOwnFaultsOnly(t *testing.T) {
	t.Run("long form", func(t *testing.T) {
		b := openBench(t, dialect.SQLite, "sqlite", sqliteFile(t)) // no HTTP server, which could close the connection during the upload
		b.die(t, "billing", "m", "no rate")
		status, _ := b.send(t, b.form(t, "inbox/1/edit", "payload="+strings.Repeat("a", 5<<20)))
		require.Less(t, status, 500, b.log)
	})

	t.Run("timeout", func(t *testing.T) {
		b := newBench(t, dialect.Postgres, "postgres", premigrated.PostgresDSN(t))
		b.cfg.Timeout = time.Second
		b.serve(t)
		tx, err := b.db.BeginTx(t.Context(), nil)
		require.NoError(t, err)
		defer func() { _ = tx.Rollback() }()

		_, err = tx.Exec(`LOCK TABLE inbox_stored IN ACCESS EXCLUSIVE MODE`)
		require.NoError(t, err)

		for _, path := range []string{"failures", "inbox/1", "find?id=m"} {
			b.get(t, path, http.StatusGatewayTimeout)
		}
	})
}

// A read that overlaps a change must not be cached as current. The operator would see a replayed group
// for another 15 s, and replay it again.
func TestE1_ChangeDuringALookIsSeen(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var slow atomic.Bool
		b := slowly(t, func(query string) time.Duration {
			if slow.Load() && strings.Contains(query, "outbox_messages") && strings.Contains(query, "last_error") { // the inbox has already been read
				return time.Second
			}
			return 0
		})

		b.die(t, "billing", "m", "no rate")
		slow.Store(true)

		colleague := make(chan string)
		request := httptest.NewRequestWithContext(t.Context(), http.MethodGet, b.address(""), nil)
		go func() {
			recorder := httptest.NewRecorder()
			b.mux.ServeHTTP(recorder, request)
			colleague <- recorder.Body.String()
		}()

		time.Sleep(500 * time.Millisecond)
		require.Contains(t, b.post(t, "change", http.StatusOK, "box", "inbox", "action", "discard", "seq", "1", "count", "1"), "<strong>1</strong> of <strong>1</strong> message discarded")
		require.Contains(t, <-colleague, "no rate")

		slow.Store(false)
		require.NotContains(t, b.get(t, "", http.StatusOK), "no rate", "it was discarded")
	})
}

// The time to upload a form does not count toward the database timeout.
func TestE1_SlowFormIsNotTheDatabase(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := slowly(t, func(string) time.Duration { return 0 })
		b.die(t, "billing", "m", "no rate")
		request := b.form(t, "inbox/1/edit", "")
		request.Body = io.NopCloser(&slowBody{strings.NewReader("payload={}"), 3 * time.Second})
		status, page := b.send(t, request)
		require.Equal(t, http.StatusOK, status, page)
	})
}

// A rejected outbox message stays due while no forwarder runs. Its failure group still links to it.
func TestE1_RefusedMessagesThatAreDue(t *testing.T) {
	b := onSQLite(t)
	b.stage(t, "orders", "m")
	claimed, err := b.outbox.Claim(t.Context(), outboxstore.ClaimRequest{Owner: "forwarder", Limit: 1, Lease: time.Hour})
	require.NoError(t, err)

	_, err = queuetest.Of(b.outbox).Reject(t.Context(), []storage.Rejection{{Lease: claimed[0].Lease, Error: "no exchange", Allowed: 10}})
	require.NoError(t, err)
	page := b.get(t, "failures", http.StatusOK)
	link := regexp.MustCompile(`class="open" href="\./([^"]*)"`).FindStringSubmatch(page)
	require.NotNil(t, link, page)
	require.Contains(t, b.get(t, html.UnescapeString(link[1]), http.StatusOK), "rejected once: no exchange")
}
