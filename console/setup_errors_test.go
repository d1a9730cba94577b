package console_test

import (
	"crypto/rand"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/premigrated"
)

const setupRemedy = "watermill-inbox check"

func TestF7_PageFailsWithoutItsTable(t *testing.T) {
	pagesByTable := map[string][]string{
		"inbox_schema_pauses":   {"", "inbox", "inbox?state=pending", "outbox/1", "find?id=m"},
		"inbox_schema_routers":  {""},
		"inbox_stored_overruns": {""},
		"inbox_schema_activity": {""},
		"inbox_schema_attempts": {"inbox/1", "outbox/1"},
	}

	onEach(t, func(t *testing.T, b *bench) {
		b.accept(t, "m", time.Time{})
		b.stage(t, "orders", "m")

		for table, paths := range pagesByTable {
			t.Run(table, func(t *testing.T) {
				b.exec(t, "ALTER TABLE "+table+" RENAME TO hidden")
				defer b.exec(t, "ALTER TABLE hidden RENAME TO "+table)
				b.serve(t) // a new console has cached nothing

				for _, path := range paths {
					require.Contains(t, b.get(t, path, http.StatusServiceUnavailable), setupRemedy, path)
				}
			})
		}
	})
}

func TestF7_ReaderNeedsOnlySelectOnTheTablesOfItsStore(t *testing.T) {
	const sharedTables = "inbox_schema, inbox_schema_pauses, inbox_schema_routers, inbox_schema_activity, inbox_schema_attempts"

	for box, tables := range map[string]string{
		"inbox":  "inbox_messages, inbox_stored, inbox_failures, inbox_stored_overruns",
		"outbox": "outbox_messages",
	} {
		t.Run(box, func(t *testing.T) {
			b := openBench(t, dialect.Postgres, "postgres", premigrated.PostgresDSN(t))
			b.accept(t, "m", time.Time{})
			b.stage(t, "orders", "m")
			if box == "inbox" {
				b.cfg.Outbox = nil
			} else {
				b.cfg.Inbox = nil
			}
			b.mount(t)
			b.useReaderOf(t, sharedTables+", "+tables)

			for _, path := range []string{"", "failures", "find?id=m", "find?id=other", box, box + "?state=pending", box + "/1"} {
				b.get(t, path, http.StatusOK)
			}
			require.Empty(t, b.log.String())

			require.Contains(t, b.post(t, box+"/pause", http.StatusServiceUnavailable, "name", "billing"), setupRemedy)
		})
	}
}

func (b *bench) exec(t *testing.T, statement string) {
	t.Helper()
	_, err := b.db.Exec(statement)
	require.NoError(t, err)
}

// useReaderOf switches the pool to a new role that can only read tables.
func (b *bench) useReaderOf(t *testing.T, tables string) {
	t.Helper()
	b.db.SetMaxOpenConns(1)

	var schema string
	require.NoError(t, b.db.QueryRow("SELECT quote_ident(current_schema())").Scan(&schema))

	role := "reader_" + strings.ToLower(rand.Text())
	b.exec(t, fmt.Sprintf(`CREATE ROLE %[1]s; GRANT USAGE ON SCHEMA %[2]s TO %[1]s; GRANT SELECT ON %[3]s TO %[1]s; SET ROLE %[1]s`,
		role, schema, tables))
	t.Cleanup(func() { b.exec(t, fmt.Sprintf("RESET ROLE; DROP OWNED BY %[1]s; DROP ROLE %[1]s", role)) })
}
