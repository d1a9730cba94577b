package testutil

import (
	"database/sql"
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/tests/services"
)

// OldPostgres starts the skip message of [NeedsPostgres].
const OldPostgres = "Postgres is too old"

// NeedsPostgres skips the test if the shared Postgres is older than the major version that feature requires.
// Use it only for requirements of the test or of another library: this library supports Postgres 12.
func NeedsPostgres(t testing.TB, major int, feature string) {
	t.Helper()
	dsn := os.Getenv(services.PostgresVariable)
	if dsn == "" {
		return // the test skips when it asks for a database
	}
	db, err := sql.Open("postgres", dsn)
	require.NoError(t, err)
	defer func() { _ = db.Close() }()
	var version int
	require.NoError(t, db.QueryRowContext(t.Context(), "SHOW server_version_num").Scan(&version))
	if version/10000 < major {
		t.Skipf("%s: %s needs version %d", OldPostgres, feature, major)
	}
}
