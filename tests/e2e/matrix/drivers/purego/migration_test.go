//go:build matrix

package purego_test

import (
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/migrate"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/conformance"
)

// Migration 11 edits SQLite's schema, which a driver's build of SQLite can forbid.
func TestMigration11EditsTheConstraints(t *testing.T) {
	const insertCanceled = `INSERT INTO outbox_messages (topic, message_id, payload, metadata, due_at, state, finished_at)
		VALUES ('t', hex(randomblob(8)), '', '{}', 0, 'canceled', 1)`

	for _, d := range []conformance.Driver{glebarez, ncruces} {
		t.Run(d.Name, func(t *testing.T) {
			db, err := d.Open("file:" + filepath.Join(t.TempDir(), "test.db") + "?_txlock=immediate")
			require.NoError(t, err)
			defer db.Close()

			require.NoError(t, migrate.Up(t.Context(), db, d.Dialect))
			_, err = db.Exec(insertCanceled)
			require.NoError(t, err)

			require.NoError(t, migrate.BackTo(t.Context(), db, d.Dialect, 10))
			_, err = db.Exec(insertCanceled)
			require.ErrorContains(t, err, "CHECK")
		})
	}
}
