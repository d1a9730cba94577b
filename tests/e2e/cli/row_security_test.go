//go:build extended

package cli_test

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/fixture"
)

func TestA14_CLIReportsRowSecurity(t *testing.T) {
	t.Parallel()
	const cause, remedy = "so rows may be hidden", "ALTER TABLE public.inbox_stored DISABLE ROW LEVEL SECURITY;"
	db, dsn := fixture.OpenPostgresDSN(t)
	fixture.IsolateTenants(t, db, `current_setting('app.tenant', true)`)
	_, roleDSN := fixture.ServiceRole(t, db, dsn, "public")
	owner := buildCLI(t).on(dsn)
	service := owner.on(roleDSN)

	for _, command := range []string{"check", "stats", "erase --tenant acme --dry-run", "erase --tenant acme --yes"} {
		code, stdout, stderr := service.run(t, strings.Fields(command)...)
		require.Equal(t, command == "stats", code == 0, "%s: %s%s", command, stdout, stderr)
		require.Contains(t, stdout+stderr, cause, command)
		require.Contains(t, stdout+stderr, remedy, command)
		t.Log(stdout, stderr)

		_, stdout, stderr = owner.run(t, strings.Fields(command)...)
		require.NotContains(t, stdout+stderr, "row-level security", command)
	}

	var stats struct {
		Summary []struct{ Kind, Detail string }
	}
	service.json(t, &stats, "stats")
	require.Equal(t, "row_security", stats.Summary[0].Kind)
	require.Contains(t, stats.Summary[0].Detail, remedy)

	db.MustExec(`ALTER TABLE inbox_schema ENABLE ROW LEVEL SECURITY`)
	for _, command := range []string{"check", "migrate status"} {
		code, stdout, stderr := service.run(t, strings.Fields(command)...)
		require.Equal(t, 1, code, "%s: %s%s", command, stdout, stderr)
		require.Contains(t, stdout, cause, command)
		require.Contains(t, stdout, "ALTER TABLE public.inbox_schema DISABLE ROW LEVEL SECURITY;", command)
		require.NotContains(t, stdout+stderr, "migrate up", command)
	}
}
