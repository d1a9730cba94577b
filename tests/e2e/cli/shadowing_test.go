//go:build extended

package cli_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/fixture"
)

// D3: the default search_path puts a schema with the role's name before public. "migrate up" does not create tables
// there that hide those in public, unless --schema asks for that.
func TestD3_CLIDoesNotHideTablesInTheRolesSchema(t *testing.T) {
	t.Parallel()

	d := newDeployment(t, dialect.Postgres)
	d.succeed("migrate", "up")
	d.exec(`CREATE SCHEMA AUTHORIZATION CURRENT_USER`)
	var role string
	require.NoError(t, d.db.QueryRow(`SELECT current_user`).Scan(&role))

	output := d.exitWith(2, "migrate", "up")
	require.Contains(t, output, "--schema public")
	require.Contains(t, output, "--schema "+role)
	require.Zero(t, d.count(`pg_tables WHERE schemaname = current_user`))

	require.Contains(t, d.succeed("migrate", "up", "--schema", "public"), upToDate)
	require.Zero(t, d.count(`pg_tables WHERE schemaname = current_user`))

	require.NotContains(t, d.succeed("migrate", "up", "--schema", role), "WARNING")
	require.NotContains(t, d.succeed("migrate", "up"), "WARNING", "the role's schema now has its own tables")
}

func TestD3_CLIMigratesTheRolesSchemaIfNothingIsHidden(t *testing.T) {
	t.Parallel()

	d := newDeployment(t, dialect.Postgres)
	d.exec(`CREATE SCHEMA other; CREATE SCHEMA AUTHORIZATION CURRENT_USER`)
	d.succeed("migrate", "up", "--schema", "other") // not in search_path

	require.NotContains(t, d.succeed("migrate", "up"), "WARNING")

	require.Equal(t, 1, d.count(`pg_tables WHERE schemaname = current_user AND tablename = 'inbox_schema'`))
}

func TestD3_CLIWarnsAboutATenantSchemaBeforePublic(t *testing.T) {
	t.Parallel()

	d := newDeployment(t, dialect.Postgres)
	d.succeed("migrate", "up")
	d.exec(`CREATE SCHEMA north`)
	d.tool = d.tool.on(fixture.WithParameter(t, d.dsn, "search_path", "north,public"))

	output := d.succeed("migrate", "up")

	require.Contains(t, output, "new_schema=north")
	require.Contains(t, output, "existing_schema=public")
	require.Equal(t, 1, d.count("north.inbox_schema"))
}
