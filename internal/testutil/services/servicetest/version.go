package servicetest

import (
	"database/sql"
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services"
)

// NeedsPostgres skips the test if the Postgres test server is older than the given major version.
// feature is the name of the feature that requires that version. It appears in the skip message.
//
// Use it only when the test itself or a third-party library needs a newer version. This library
// must work on Postgres 12.
func NeedsPostgres(t testing.TB, major int, feature string) {
	t.Helper()

	dsn := os.Getenv(services.PostgresVariable)
	if dsn == "" {
		return // no server is configured; the test is skipped when it requests a database
	}

	db, err := sql.Open("postgres", dsn)
	require.NoError(t, err)
	defer func() { _ = db.Close() }()

	var version int
	require.NoError(t, db.QueryRowContext(t.Context(), "SHOW server_version_num").Scan(&version))

	if version/10000 < major {
		t.Skipf("Postgres is too old: %s needs version %d", feature, major)
	}
}
