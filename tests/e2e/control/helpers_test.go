package control_test

import (
	"context"
	"database/sql"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/console"
	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/operator/summary"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

type attemptsReader interface {
	Attempts(ctx context.Context, name, messageID string) ([]inbox.Attempt, error)
}

// attemptTexts returns the attempts of a message as "number error".
func attemptTexts(t *testing.T, store any, name, id string) (texts []string) {
	attempts, err := store.(attemptsReader).Attempts(t.Context(), name, id)
	require.NoError(t, err)
	for _, a := range attempts {
		require.WithinDuration(t, time.Now(), a.At, 10*24*time.Hour)
		texts = append(texts, fmt.Sprint(a.Number, " ", a.Error))
	}
	return texts
}

func (f inboxFixture) awaitState(id string, state inbox.State) {
	f.t.Helper()

	testutil.EventuallyNoError(f.t, fmt.Sprintf("%s to be %s", id, state), func() error {
		found := f.find(id)
		if len(found) != 1 || found[0].State != state {
			return fmt.Errorf("found %+v", found)
		}
		return nil
	})
}

const outboxMarker = "jane@example.com"

// outboxPersonal returns a message that has text in every field that an erasure removes.
func outboxPersonal(id, tenant, text string) outboxstore.Envelope {
	msg := message.NewMessage(id, []byte(text))
	msg.Metadata.Set(text, text)
	return outboxstore.Envelope{Topic: "orders", Message: msg, Tenant: tenant, OrderingKey: text + id, ContentType: text, Source: text}
}

// outboxDump returns one line for each row of each table, with all its columns.
func outboxDump(t *testing.T, s stores) (lines []string) {
	all := tables
	if s.work.Dialect().Name == dialect.MySQL.Name {
		all = append([]string{"outbox_messages_ids", "outbox_messages_numbers"}, all...)
	}

	for _, table := range all {
		lines = append(lines, outboxDumpTable(t, s.db, table)...)
	}

	return lines
}

func outboxDumpTable(t *testing.T, db *sql.DB, table string) (lines []string) {
	rows, err := db.QueryContext(t.Context(), "SELECT * FROM "+table)
	require.NoError(t, err)
	defer func() { require.NoError(t, rows.Close()) }()

	columns, err := rows.Columns()
	require.NoError(t, err)

	for rows.Next() {
		values := make([]sql.NullString, len(columns))
		dest := make([]any, len(columns))
		for i := range dest {
			dest[i] = &values[i]
		}

		require.NoError(t, rows.Scan(dest...))
		lines = append(lines, fmt.Sprint(table, values))
	}

	require.NoError(t, rows.Err())
	return lines
}

func outboxLinesWith(lines []string, text string) (found []string) {
	for _, line := range lines {
		if strings.Contains(line, text) {
			found = append(found, line)
		}
	}
	return found
}

// outboxAttempt stores an entry of the attempt history whose message is gone.
func outboxAttempt(t *testing.T, s stores, box, topic, id, tenant, text string) {
	at := "1"
	if s.work.Dialect().Name == dialect.Postgres.Name {
		at = "now()"
	}
	outboxExec(t, s.db, fmt.Sprintf(`INSERT INTO inbox_schema_attempts (box, name, message_id, failed_at, attempt, tenant_id, error_text)
		VALUES ('%s', '%s', '%s', %s, 1, '%s', '%s')`, box, topic, id, at, tenant, text))
}

func pauseOnError(react func(*message.Message, error) error) message.HandlerMiddleware {
	return func(next message.HandlerFunc) message.HandlerFunc {
		return func(msg *message.Message) ([]*message.Message, error) {
			produced, err := next(msg)
			if err != nil {
				return nil, react(msg, err)
			}
			return produced, nil
		}
	}
}

// summaryConsole returns a console with empty caches.
func summaryConsole(t *testing.T, s stores) *summary.Console {
	page, err := console.New(console.Config{
		Inbox: inboxstore.New(s.work), Outbox: outboxstore.New(s.work), Timeout: time.Minute,
		Access: func(*http.Request) console.Access { return console.Operator },
	})
	require.NoError(t, err)
	return page.(*summary.Console)
}

// summaryItems returns the summary's items of one kind.
func summaryItems(t *testing.T, s stores, kind summary.Kind) (found []summary.Item) {
	items, err := summaryConsole(t, s).Summary(t.Context(), nil)
	require.NoError(t, err)

	for _, item := range items {
		require.NotEqual(t, summary.Incomplete, item.Kind, item.Text)
		if item.Kind == kind {
			found = append(found, item)
		}
	}

	return found
}

func summaryPage(t *testing.T, s stores, path string) string {
	page := summaryConsole(t, s)
	w := httptest.NewRecorder()
	page.ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), http.MethodGet, path, nil))
	require.Equal(t, http.StatusOK, w.Code, w.Body)
	_, err := page.Summary(t.Context(), nil) // stops the sampling
	require.NoError(t, err)
	return w.Body.String()
}

// onFreshDatabases is like onSQL, for a scenario that changes the schema.
func onFreshDatabases(t *testing.T, run scenario) {
	t.Parallel()
	for _, engine := range []string{"sqlite", "postgres", "mariadb"} {
		t.Run(engine, func(t *testing.T) { run(t, suite.SQL(t, suite.Pool.Fresh(t, engine))) })
	}
}
