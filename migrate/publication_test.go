package migrate_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/migrate"
)

// PostgreSQL rejects updates and deletes on a published table that has no replica identity, and
// inbox_schema has no primary key to serve as one. This test applies and reverts all migrations, so
// it fails if a migration updates inbox_schema while that table lacks REPLICA IDENTITY FULL.
func TestD3_MigrationsInAPublishedDatabase(t *testing.T) {
	const raise = `UPDATE inbox_schema SET version = 99;`
	db := open(t, "pgx", servicetest.PostgresDSN(t), 1)
	_, err := db.Exec(`CREATE PUBLICATION everything FOR ALL TABLES`)
	require.NoError(t, err)

	require.NoError(t, migrate.Up(t.Context(), db, dialect.Postgres))

	newer := next(t, dialect.Postgres, "00099_raise.sql", raise)
	require.NoError(t, migrate.Up(t.Context(), db, newer))
	var version int
	require.NoError(t, db.QueryRow(`SELECT version FROM inbox_schema`).Scan(&version))
	require.Equal(t, 99, version)
	require.NoError(t, migrate.Down(t.Context(), db, newer))
}
