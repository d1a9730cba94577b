//go:build extended

package cli_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/fixture"
)

func TestD3_CLIMigratesAReadOnlyDatabaseOnlyIfNothingIsPending(t *testing.T) {
	t.Parallel()

	primary := newDeployment(t, dialect.Postgres)
	standby := primary
	standby.tool = primary.tool.on(fixture.WithParameter(t, primary.dsn, "default_transaction_read_only", "on"))

	require.Contains(t, standby.exitWith(1, "migrate", "up"), "the database is read-only")

	primary.succeed("migrate", "up")
	require.Contains(t, standby.succeed("migrate", "up"), upToDate)
	require.Contains(t, standby.exitWith(1, "migrate", "down", "--all", "--yes"), "the database is read-only")
}
