//go:build extended

package versiontwo_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/migrate"
)

// beforeSuccesses is the migration before the one that adds had_success.
const beforeSuccesses = 12

func TestSuccessesMigrationKeepsFailureCountsAndCanBeReverted(t *testing.T) {
	onEachDatabase(t, func(t *testing.T, db *database) {
		require.NoError(t, db.up())
		require.NoError(t, migrate.BackTo(t.Context(), db.DB, db.dialect, beforeSuccesses))
		db.exec(`INSERT INTO inbox_failures (consumer, message_id, topic, attempts, last_error) VALUES ('c', 'counted', 't', 1, 'down')`)
		before := db.rows(`SELECT * FROM inbox_failures`)

		// Without the history, Up must see in the catalog that the column is missing.
		db.exec(`DELETE FROM inbox_schema_history`)
		require.NoError(t, db.up())
		require.Equal(t, []string{"message_id=counted"}, db.rows(`SELECT message_id FROM inbox_failures WHERE NOT had_success`))

		require.NoError(t, migrate.BackTo(t.Context(), db.DB, db.dialect, beforeSuccesses))
		require.Equal(t, before, db.rows(`SELECT * FROM inbox_failures`))
	})
}
