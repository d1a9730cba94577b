//go:build extended

package cli_test

import (
	"database/sql"
	"path/filepath"
	"testing"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

func TestE13_CLISearchesLiteralText(t *testing.T) {
	t.Parallel()

	tool := buildCLI(t)
	for driver, c := range map[string]struct {
		dialect dialect.Dialect
		dsn     func(testing.TB) string
	}{
		"postgres": {dialect.Postgres, servicetest.PostgresDSN},
		"mysql":    {dialect.MySQL, servicetest.MySQLDSN},
		"sqlite": {dialect.SQLite, func(t testing.TB) string {
			return "file:" + filepath.Join(t.TempDir(), "test.db") + "?_txlock=immediate&_pragma=busy_timeout(5000)"
		}},
	} {
		t.Run(driver, func(t *testing.T) {
			dsn := c.dsn(t)
			code, _, stderr := tool.on(dsn).run(t, "migrate", "up")
			require.Zero(t, code, stderr)
			db, err := sql.Open(driver, dsn)
			require.NoError(t, err)
			t.Cleanup(func() { require.NoError(t, db.Close()) })
			searchLiteralText(t, tool.on(dsn), uow.New(uow.SQL(db), c.dialect))
		})
	}
}

func searchLiteralText(t *testing.T, tool cli, work *uow.UnitOfWork) {
	texts := map[string]string{"percent": "a%b", "underscore": "a_b", "quotes": `a'",b`, "backslash": `a\b`, "umlaut": "aüb", "plain": "aub"}
	for id, text := range texts {
		msg := message.NewMessage(id, []byte("\x00\xff"+text+"\xfe"))
		msg.Metadata.Set("note", text)
		require.NoError(t, inboxtest.Protocol(inboxstore.New(work)).Bury(t.Context(), inbox.Dead{
			Consumer: "billing", MessageID: id, Topic: "orders", Payload: msg.Payload, Metadata: msg.Metadata, Error: "failed",
		}))
		_, err := outboxstore.New(work).AppendOwn(t.Context(), outboxstore.Envelope{Topic: "orders", Message: msg})
		require.NoError(t, err)
	}

	requireOnly := func(id string, args ...string) {
		t.Helper()
		var list struct{ Messages []map[string]any }
		tool.json(t, &list, args...)
		require.Len(t, list.Messages, 1, args)
		require.Equal(t, id, list.Messages[0]["message_id"], args)
	}

	for id, text := range texts {
		requireOnly(id, "inbox", "list", "--state", "any", "--payload-contains", text)
		requireOnly(id, "outbox", "list", "--metadata", "note="+text)
	}

	requireOnly("umlaut", "outbox", "list", "--payload-contains", "ü")
	tool.json(t, new(any), "inbox", "replay", "--metadata", "note=a%b", "--yes")
	requireOnly("percent", "inbox", "list", "--state", "pending")
}
