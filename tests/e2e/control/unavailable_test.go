package control_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/migrate"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/harness"
)

// unmigrated returns a new database without the tables of migration 3.
func unmigrated(t *testing.T, engine string) *harness.Database {
	d := databases.Fresh(t, engine)
	require.NoError(t, migrate.BackTo(t.Context(), d.DB, d.Dialect, 2))
	return d
}
