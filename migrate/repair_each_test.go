//go:build extended

package migrate_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/migrate"
)

// Up completes the tables of every earlier migration. A migration that it had wrongly recorded would stay absent.
func TestD3_RepairAfterEachMigration(t *testing.T) {
	each(t, func(t *testing.T, d database) {
		db := openMigrated(t, d)
		latest := latestMigration(t, db, d.dialect)
		complete := d.has(t, db)

		for version := int64(1); version <= latest; version++ {
			require.NoError(t, migrate.BackTo(t.Context(), db, d.dialect, version))
			mustExec(t, db, emptyVersionTables)

			require.NoError(t, migrate.Up(t.Context(), db, d.dialect), "after migration %d", version)

			require.NoError(t, check(t, db, d.dialect))
			require.ElementsMatch(t, complete, d.has(t, db), "after migration %d", version)
			require.EqualValues(t, latest+1, countRows(t, db, "inbox_schema_history"), "each migration, and version 0")
		}
	})
}

// BackTo restores the history too, but applies nothing, so it shows what the repair has recorded.
func TestD3_RepairRecordsOnlyCompleteMigrations(t *testing.T) {
	const afterAllMigrations = 999

	for damage, want := range map[string]int64{
		`DROP TABLE outbox_messages_errors`:    7,
		`DROP TABLE inbox_schema_routers`:      4,
		`DROP INDEX inbox_schema_attempts_age`: 1,
	} {
		t.Run(damage, func(t *testing.T) {
			each(t, func(t *testing.T, d database) {
				db := openMigrated(t, d)
				complete := d.has(t, db)
				require.NoError(t, migrate.BackTo(t.Context(), db, d.dialect, 10))
				mustExec(t, db, damage+"; "+emptyVersionTables)

				require.NoError(t, migrate.BackTo(t.Context(), db, d.dialect, afterAllMigrations))
				require.Equal(t, want, latestMigration(t, db, d.dialect))

				require.NoError(t, migrate.Up(t.Context(), db, d.dialect))
				require.ElementsMatch(t, complete, d.has(t, db))
			})
		})
	}
}

func TestD3_RepairRejectsAnIncompleteFirstMigration(t *testing.T) {
	for damage, missing := range map[string]string{
		`DROP TABLE inbox_failures`:                                       "the table inbox_failures is missing",
		`DROP INDEX outbox_messages_key`:                                  "index outbox_messages_key is missing",
		`DROP TABLE inbox_schema_routers`:                                 "the table inbox_schema_routers is missing",
		`ALTER TABLE outbox_messages RENAME COLUMN outage_since TO since`: "outage_since",
		`ALTER TABLE inbox_failures RENAME COLUMN attempts TO tries`:      "attempts",
	} {
		t.Run(damage, func(t *testing.T) {
			each(t, func(t *testing.T, d database) {
				db := openMigrated(t, d)
				mustExec(t, db, damage+"; DELETE FROM inbox_schema")
				require.ErrorContains(t, migrate.Up(t.Context(), db, d.dialect), missing)

				mustExec(t, db, emptyVersionTables)
				require.ErrorContains(t, migrate.Up(t.Context(), db, d.dialect), missing)

				require.Zero(t, countRows(t, db, "inbox_schema"))
				require.Zero(t, countRows(t, db, "inbox_schema_history"))
			})
		})
	}
}
