//go:build extended

package cli_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/fixture"
)

func TestA14_CLICheckReportsAMissingSequenceColumn(t *testing.T) {
	t.Parallel()

	// The role owns the tables, so it lacks no privilege.
	db, dsn := fixture.OpenPostgresDSN(t)
	_, err := db.ExecContext(t.Context(), `ALTER TABLE outbox_messages RENAME COLUMN seq TO renamed`)
	require.NoError(t, err)

	code, stdout, stderr := buildCLI(t).on(dsn).run(t, "check")

	require.Equal(t, 1, code, "%s%s", stdout, stderr)
	require.NotContains(t, stdout, "lacks privileges")
	require.Contains(t, stdout, "is missing: outbox_messages.seq")
}
