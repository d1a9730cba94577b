//go:build extended

package cli_test

import (
	"fmt"
	"net/url"
	"strings"
	"testing"

	"github.com/go-sql-driver/mysql"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/migrate"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/fixture"
)

// promptLocation returns the first line of the prompt of a purge, which it does not confirm.
func promptLocation(t *testing.T, tool cli, flags ...string) string {
	t.Helper()
	const exitUsage = 2

	code, _, stderr := tool.run(t, append([]string{"inbox", "purge", "--dead", "1h"}, flags...)...)
	require.Equal(t, exitUsage, code, stderr)

	location, _, found := strings.Cut(stderr, "\nThis will")
	require.True(t, found, stderr)
	return location
}

func TestPromptNamesThePostgresDatabaseAndSchema(t *testing.T) {
	t.Parallel()
	db, dsn := fixture.OpenPostgresDSN(t)
	_, err := db.Exec("CREATE SCHEMA tenant; CREATE SCHEMA empty")
	require.NoError(t, err)
	require.NoError(t, migrate.Up(t.Context(), db.DB, dialect.Postgres.WithNames(dialect.Names{Schema: "tenant"})))

	u, err := url.Parse(dsn)
	require.NoError(t, err)
	database := strings.TrimPrefix(u.Path, "/")
	password, _ := u.User.Password()
	keywords := fmt.Sprintf("host=%s port=%s user=%s password='%s' sslmode=disable", u.Hostname(), u.Port(), u.User.Username(), password)
	inSchema := func(schema string) string {
		return fmt.Sprintf("PostgreSQL database %q at %s, schema %q.", database, u.Host, schema)
	}

	tool := buildCLI(t)
	for name, test := range map[string]struct {
		tool   cli
		schema string
	}{
		"URL":                         {tool.on(dsn), "public"},
		"URL for pgx":                 {tool.on(dsn + "&pool_max_conns=2"), "public"},
		"keywords":                    {tool.on(keywords + " dbname=" + database), "public"},
		"database from PGDATABASE":    {tool.on(keywords, "PGDATABASE="+database), "public"},
		"configured schema":           {tool.on(dsn, "WATERMILL_INBOX_SCHEMA=tenant"), "tenant"},
		"tables later in search_path": {tool.on(dsn + "&search_path=empty,public"), "public"},
		"tables first in search_path": {tool.on(dsn + "&search_path=tenant"), "tenant"},
	} {
		t.Run(name, func(t *testing.T) {
			require.Equal(t, inSchema(test.schema), promptLocation(t, test.tool))
		})
	}
}

func TestPromptNamesTheMySQLDatabase(t *testing.T) {
	t.Parallel()
	dsn := servicetest.MySQLDSN(t)
	cfg, err := mysql.ParseDSN(dsn)
	require.NoError(t, err)
	asURL := url.URL{Scheme: "mysql", User: url.UserPassword(cfg.User, cfg.Passwd), Host: cfg.Addr, Path: cfg.DBName}
	tool := buildCLI(t)

	staging, err := mysql.ParseDSN(servicetest.MySQLDSN(t))
	require.NoError(t, err)
	for _, database := range []string{cfg.DBName, staging.DBName} {
		code, _, stderr := tool.on(dsn).run(t, "migrate", "up", "--schema", database)
		require.Zero(t, code, stderr)
	}

	for _, dsn := range []string{dsn, asURL.String()} {
		require.Equal(t, fmt.Sprintf("MySQL database %q at %s.", cfg.DBName, cfg.Addr), promptLocation(t, tool.on(dsn)))
	}

	want := fmt.Sprintf(`MySQL database %q at %s, reached through a connection to %q.`, staging.DBName, cfg.Addr, cfg.DBName)
	require.Equal(t, want, promptLocation(t, tool.on(dsn), "--schema", staging.DBName))
}
