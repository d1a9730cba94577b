package main

import (
	"bytes"
	"context"
	"database/sql"
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/cli"
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/database"
	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/testhook"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
	"github.com/watermill-inbox/watermill-inbox/migrate"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

func TestMain(m *testing.M) {
	testhook.FirstHeartbeatWait = 0
	goleak.VerifyTestMain(m)
}

// result holds a command's exit code and output.
type result struct {
	code           int
	stdout, stderr string
}

// environment holds the environment variables for commands that run in the test process.
type environment map[string]string

func (e environment) run(t *testing.T, args ...string) result {
	t.Helper()
	var stdout, stderr bytes.Buffer
	app := &cli.App{Stdin: strings.NewReader(""), Stdout: &stdout, Stderr: &stderr, Getenv: func(name string) string { return e[name] }}
	code := run(t.Context(), app, args)
	return result{code, stdout.String(), stderr.String()}
}

// ok runs a command that must succeed, and returns its standard output.
func (e environment) ok(t *testing.T, args ...string) string {
	t.Helper()
	r := e.run(t, args...)
	require.Equal(t, exitOK, r.code, "%v: %s", args, r.stderr)
	return r.stdout
}

// json runs a command line that must succeed, and reads its JSON.
func (e environment) json(t *testing.T, args ...string) map[string]any {
	t.Helper()
	return decode(t, e.ok(t, append(args, "--json")...))
}

func decode(t *testing.T, text string) map[string]any {
	t.Helper()
	var v map[string]any
	require.NoError(t, json.Unmarshal([]byte(text), &v), text)
	return v
}

var migratedTemplate = testutil.SQLiteTemplate{Prepare: func(db *sql.DB) error {
	return migrate.Up(context.Background(), db, dialect.SQLite)
}}

// migrated creates a migrated SQLite database and returns an environment that selects it.
func migrated(t *testing.T) environment {
	return environment{"WATERMILL_INBOX_DSN": migratedTemplate.Copy(t)}
}

// use opens the stores of a database.
func (e environment) use(t *testing.T, fn func(*database.DB)) {
	t.Helper()
	app := &cli.App{DSN: e["WATERMILL_INBOX_DSN"]}
	require.NoError(t, database.With(t.Context(), app, func(_ context.Context, db *database.DB) error { fn(db); return nil }))
}

// exec runs a SQL statement directly on the database.
func (e environment) exec(t *testing.T, statement string) {
	t.Helper()
	e.use(t, func(db *database.DB) {
		_, err := db.Exec(statement)
		require.NoError(t, err)
	})
}

// deadOutbox inserts n dead outbox messages, with IDs numbered from 0.
func (e environment) deadOutbox(t *testing.T, topic string, n int) {
	t.Helper()

	e.use(t, func(db *database.DB) {
		batch := make([]outboxstore.Envelope, n)
		for i := range batch {
			batch[i] = outboxstore.Envelope{Topic: topic, Message: message.NewMessage(fmt.Sprint(topic, "-", i), []byte("secret body"))}
		}
		_, err := db.Outbox.AppendOwn(t.Context(), batch...)
		require.NoError(t, err)
		_, err = db.Exec(`UPDATE outbox_messages SET state = 'dead', last_error = 'refused by ' || topic, finished_at = due_at WHERE topic = $1`, topic)
		require.NoError(t, err)
	})
}

// deadInbox inserts n dead inbox messages, with IDs numbered from 0.
func (e environment) deadInbox(t *testing.T, consumer string, n int) {
	t.Helper()

	e.use(t, func(db *database.DB) {
		for i := range n {
			require.NoError(t, inboxtest.Protocol(db.Inbox).Bury(t.Context(), inbox.Dead{
				Consumer: consumer, MessageID: fmt.Sprint(consumer, "-", i), Topic: "orders", Payload: []byte("secret body"),
				Metadata: map[string]string{"k": "v"}, Error: "failed in " + consumer, Attempts: 3,
			}))
		}
	})
}

// seqs returns the message numbers in the JSON output of a list command.
func seqs(list map[string]any) (found []string) {
	for _, m := range list["messages"].([]any) {
		found = append(found, fmt.Sprintf("%.0f", m.(map[string]any)["seq"]))
	}
	return found
}
