package console_test

import (
	"database/sql"
	"errors"
	"fmt"
	"html"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	_ "github.com/lib/pq"
	"github.com/stretchr/testify/require"
	_ "modernc.org/sqlite"

	"github.com/watermill-inbox/watermill-inbox/console"
	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/premigrated"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/testlog"
	"github.com/watermill-inbox/watermill-inbox/migrate"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

func TestMain(m *testing.M) { servicetest.VerifyTestMain(m) }

// bench is a console on an empty database, mounted under a path prefix as in an application.
type bench struct {
	db     *sql.DB
	inbox  *inboxstore.Store
	outbox *outboxstore.Store
	log    *testlog.Logger
	access console.Access // applies to every request
	cfg    console.Config
	mux    *http.ServeMux
	server *httptest.Server // nil in tests with a fake clock, which call mux directly
}

// onEach runs a test on every database.
func onEach(t *testing.T, test func(*testing.T, *bench)) {
	t.Run("sqlite", func(t *testing.T) {
		test(t, newBench(t, dialect.SQLite, "sqlite", sqliteFile(t)))
	})
	t.Run("postgres", func(t *testing.T) {
		test(t, newBench(t, dialect.Postgres, "postgres", premigrated.PostgresDSN(t)))
	})
}

func newBench(t testing.TB, d dialect.Dialect, driver, dsn string) *bench {
	b := openBench(t, d, driver, dsn)
	b.serve(t)
	return b
}

// sqliteFile returns the DSN of a temporary SQLite database.
func sqliteFile(t testing.TB) string {
	return "file:" + filepath.Join(t.TempDir(), "test.db") + "?_txlock=immediate&_pragma=busy_timeout(60000)&_pragma=journal_mode(WAL)"
}

func onSQLite(t testing.TB) *bench { return newBench(t, dialect.SQLite, "sqlite", sqliteFile(t)) }

// sqliteTemplate holds an empty, migrated database file. Copying it is faster than migrating.
var sqliteTemplate struct {
	sync.Once
	data []byte
}

// openMigrated opens an empty database with all migrations applied. A Postgres database must already have them.
func openMigrated(t testing.TB, driver, dsn string) *sql.DB {
	path, isFile := strings.CutPrefix(strings.Split(dsn, "?")[0], "file:")
	if isFile {
		sqliteTemplate.Do(func() {
			file := filepath.Join(t.TempDir(), "template.db")
			db, err := sql.Open("sqlite", file)
			require.NoError(t, err)
			require.NoError(t, errors.Join(migrate.Up(t.Context(), db, dialect.SQLite), db.Close()))
			sqliteTemplate.data, err = os.ReadFile(file)
			require.NoError(t, err)
		})

		require.NoError(t, os.WriteFile(path, sqliteTemplate.data, 0o600))
	}

	db, err := sql.Open(driver, dsn)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, db.Close()) })

	db.SetMaxIdleConns(8) // the default closes most connections after each page
	return db
}

func openBench(t testing.TB, d dialect.Dialect, driver, dsn string, opts ...uow.SQLOption) *bench {
	db := openMigrated(t, driver, dsn)
	work := uow.New(uow.SQL(db, opts...), d)
	b := &bench{db: db, inbox: inboxstore.New(work), outbox: outboxstore.New(work), log: testlog.New(), access: console.Operator}
	b.access.User = "ann"
	b.cfg = console.Config{Inbox: b.inbox, Outbox: b.outbox, Access: func(*http.Request) console.Access { return b.access }, Logger: b.log, Timeout: time.Minute}
	b.mount(t)
	return b
}

func (b *bench) mount(t testing.TB) {
	page, err := console.New(b.cfg)
	require.NoError(t, err)
	b.mux = http.NewServeMux()
	b.mux.Handle("/ops/messages/", http.StripPrefix("/ops/messages", page))
}

func (b *bench) serve(t testing.TB) {
	b.mount(t)
	server := httptest.NewServer(b.mux)
	t.Cleanup(server.Close)
	b.server = server
}

func (b *bench) address(path string) string {
	host := "http://test"
	if b.server != nil {
		host = b.server.URL
	}
	return host + "/ops/messages/" + path
}

// send returns the response's status and body without checking them.
func (b *bench) send(t testing.TB, request *http.Request) (status int, page string) {
	t.Helper()

	if b.server == nil {
		recorder := httptest.NewRecorder()
		b.mux.ServeHTTP(recorder, request)
		return recorder.Code, recorder.Body.String()
	}

	response, err := b.server.Client().Do(request)
	require.NoError(t, err)
	defer response.Body.Close()

	body, err := io.ReadAll(response.Body)
	require.NoError(t, err)
	return response.StatusCode, string(body)
}

func (b *bench) ask(t testing.TB, request *http.Request, status int) string {
	t.Helper()
	got, page := b.send(t, request)
	require.Equal(t, status, got, "%s %s: %s\n%s", request.Method, request.URL, page, b.log)
	return page
}

func (b *bench) get(t testing.TB, path string, status int) string {
	t.Helper()
	request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, b.address(path), nil)
	require.NoError(t, err)
	return b.ask(t, request, status)
}

// form returns a same-origin POST request, as a browser would send it.
func (b *bench) form(t testing.TB, path, form string) *http.Request {
	t.Helper()
	request, err := http.NewRequestWithContext(t.Context(), http.MethodPost, b.address(path), strings.NewReader(form))
	require.NoError(t, err)
	request.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	request.Header.Set("Sec-Fetch-Site", "same-origin")
	return request
}

func (b *bench) post(t testing.TB, path string, status int, pairs ...string) string {
	t.Helper()
	form := url.Values{}
	for i := 0; i < len(pairs); i += 2 {
		form.Add(pairs[i], pairs[i+1])
	}
	return b.ask(t, b.form(t, path, form.Encode()), status)
}

// fields returns a page's hidden form fields as name and value pairs for post.
func fields(page string) (pairs []string) {
	for _, field := range regexp.MustCompile(`<input type="hidden" name="([^"]+)" value="([^"]*)">`).FindAllStringSubmatch(page, -1) {
		pairs = append(pairs, field[1], html.UnescapeString(field[2]))
	}
	return pairs
}

// dead returns the IDs of the dead inbox messages.
func (b *bench) dead(t testing.TB) (ids []string) {
	t.Helper()
	rows, err := b.inbox.ListDead(t.Context(), inboxstore.DeadFilter{Limit: inboxstore.MaxPage})
	require.NoError(t, err)
	for _, row := range rows {
		ids = append(ids, row.Envelope.Message.UUID)
	}
	return ids
}

// many inserts the dead messages m-1 to m-n for the consumer "billing". They are one second apart, and
// m-n is the oldest.
func (b *bench) many(t testing.TB, n int) {
	t.Helper()
	_, err := b.db.Exec(fmt.Sprintf(`WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < %d)
		INSERT INTO inbox_stored (consumer, topic, message_id, payload, metadata, state, rejections, last_error, finished_at)
		SELECT 'billing', 'orders', 'm-' || i, x'7b7d', '{}', 'dead', 3, 'no rate', CAST(unixepoch('subsec') * 1000000 AS INTEGER) - i * 1000000 FROM n`, n))
	require.NoError(t, err)
}

func (b *bench) die(t *testing.T, consumer, id, text string) {
	t.Helper()
	require.NoError(t, inboxtest.Protocol(b.inbox).Bury(t.Context(), inbox.Dead{
		Consumer: consumer, MessageID: id, Topic: "orders", Payload: []byte(`{"order":` + fmt.Sprintf("%q", id) + `}`), Metadata: map[string]string{"k": "v"},
		Error: text, Attempts: 3,
	}))
}

func (b *bench) stage(t *testing.T, topic, id string) {
	t.Helper()
	_, err := b.outbox.AppendOwn(t.Context(), outboxstore.Envelope{Topic: topic, Message: message.NewMessage(id, []byte("payload"))})
	require.NoError(t, err)
}

// postpone adds a message to the retry queue.
func (b *bench) postpone(t *testing.T, id string, pause time.Duration) {
	t.Helper()
	_, _, err := inboxtest.Protocol(b.inbox).Postpone(t.Context(), delivery.Postponed{Key: inbox.Key{Consumer: "billing", MessageID: id}, UUID: id, Topic: "orders", Error: "no server"},
		func(int) time.Duration { return pause })
	require.NoError(t, err)
}
