//go:build extended

package cli_test

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/fixture"
)

// The server poses as YugabyteDB: search_path shadows version(), and a trigger rejects indexes.
func TestA14_CLINamesAnUnsupportedEngine(t *testing.T) {
	t.Parallel()
	const cause = "the server is YugabyteDB"
	dsn := servicetest.PostgresDSN(t)
	db := fixture.OpenPlain(t, dsn)
	_, err := db.Exec(`
		CREATE FUNCTION public.version() RETURNS text LANGUAGE sql AS $$ SELECT 'PostgreSQL 15.12-YB-2.25.2.0-b0' $$;
		CREATE FUNCTION reject() RETURNS event_trigger LANGUAGE plpgsql AS $$ BEGIN RAISE 'index method not supported yet'; END $$;
		CREATE EVENT TRIGGER reject ON ddl_command_start WHEN TAG IN ('CREATE INDEX') EXECUTE FUNCTION reject()`)
	require.NoError(t, err)
	tool := buildCLI(t).on(fixture.WithParameter(t, dsn, "search_path", "public,pg_catalog"))

	code, _, stderr := tool.run(t, "migrate", "up")
	require.Equal(t, 1, code)
	require.Contains(t, stderr, cause)
	require.Contains(t, stderr, "index method not supported yet")
	t.Log(stderr)

	code, stdout, _ := tool.run(t, "check")
	require.Equal(t, 1, code, "the tables do not exist")
	require.Contains(t, stdout, cause)

	_, err = db.Exec(`DROP EVENT TRIGGER reject`)
	require.NoError(t, err)
	code, _, stderr = tool.run(t, "migrate", "up")
	require.Zero(t, code, stderr)
	code, stdout, _ = tool.run(t, "check")
	require.Zero(t, code, stdout)
	require.Regexp(t, `WARN +engine`, stdout)
	require.Equal(t, 1, strings.Count(stdout, cause), stdout)

	_, stdout, _ = tool.on(dsn).run(t, "check")
	require.NotContains(t, stdout, "engine")
}
