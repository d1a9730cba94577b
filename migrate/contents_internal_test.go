package migrate

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/catalog"
)

// The repair of an empty history recognizes a migration only by its tables and indexes. It would run a migration with
// any other statement a second time, so contents.go must learn to look for that statement's effect.
func TestD3_EveryMigrationCanBeRecognized(t *testing.T) {
	for _, d := range []dialect.Dialect{dialect.Postgres, dialect.MySQL, dialect.SQLite} {
		t.Run(d.Name, func(t *testing.T) {
			migrations, err := readMigrations(d)
			require.NoError(t, err)
			require.Len(t, migrations, int(catalog.LatestMigration(d)))

			// The other statements of the first migration insert its initial rows.
			first := migrations[0]
			require.Subset(t, first.tables, []string{"inbox_messages", "inbox_stored", "inbox_failures", "outbox_messages", "inbox_schema"})
			require.Contains(t, first.indexes, tableIndex{table: "inbox_stored", name: "inbox_stored_id"})
			require.Subset(t, first.columns["inbox_stored"], []string{"seq", "receipt", "finished_at"})

			for _, m := range migrations[1:] {
				require.False(t, m.hasOtherStatements, "migration %d has a statement that addStatements does not recognize", m.version)
			}
		})
	}
}
