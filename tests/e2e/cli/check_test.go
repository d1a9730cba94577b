//go:build extended

package cli_test

import (
	"encoding/json"
	"net/url"
	"strings"
	"testing"

	"github.com/jmoiron/sqlx"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/migrate"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/fixture"
)

// cliFinding is a finding in the JSON output of the check command.
type cliFinding struct {
	Check, Cause, Remedy string
	OK, Warning          bool
}

// A14: the check command reports the cause and remedy of each Postgres problem, exits with code 1,
// and never prints the password.
func TestA14_CLICheckNamesCauseAndRemedy(t *testing.T) {
	t.Parallel()

	tool := buildCLI(t)
	db, dsn := fixture.OpenPostgresDSN(t)
	role, roleDSN := fixture.RestrictedRole(t, db, dsn)
	empty := servicetest.PostgresDSN(t)
	old := servicetest.PostgresDSN(t)
	oldDB := fixture.OpenPlain(t, old)
	require.NoError(t, migrate.Up(t.Context(), oldDB.DB, dialect.Postgres))
	_, err := oldDB.Exec(`UPDATE inbox_schema SET version = 0`)
	require.NoError(t, err)

	code, stdout, stderr := tool.on(dsn).run(t, "check", "--retry-horizon", "1d")
	require.Zero(t, code, "%s%s", stdout, stderr)

	statementMode := func(t *testing.T) string { return servicetest.StatementModeDSN(t) }
	for name, c := range map[string]struct {
		dsn                  string
		lazyDSN              func(*testing.T) string // for a server whose absence must skip only this case
		args                 []string
		check, cause, remedy string
	}{
		"no server":           {dsn: "postgres://someone:hunter2@127.0.0.1:1/x?sslmode=disable", check: "connection", cause: "is unreachable", remedy: "check that the server is running"},
		"no database":         {dsn: fixture.WithPath(t, dsn, "/nowhere_at_all"), check: "connection", cause: "the database does not exist", remedy: "CREATE DATABASE"},
		"no tables":           {dsn: empty, check: "schema version", cause: "the tables do not exist", remedy: "migrate up"},
		"old schema":          {dsn: old, check: "schema version", cause: "version 0, but this release requires", remedy: "migrate up"},
		"other schema":        {dsn: dsn, args: []string{"--schema", "elsewhere"}, check: "schema version", cause: "the tables do not exist", remedy: "--schema"},
		"missing privileges":  {dsn: roleDSN, check: "privileges", cause: "lacks privileges", remedy: "GRANT USAGE ON SEQUENCE"},
		"read-only":           {dsn: fixture.WithParameter(t, dsn, "default_transaction_read_only", "on"), check: "transactions", cause: "read-only", remedy: "reset default_transaction_read_only"},
		"statement mode":      {lazyDSN: statementMode, check: "pooler mode", cause: "statement mode", remedy: "pool_mode = transaction"},
		"retention too short": {dsn: dsn, args: []string{"--retention", "1d", "--retry-horizon", "2d"}, check: "retention", cause: "1d", remedy: "more than 2d"},
		"unknown role":        {dsn: fixture.WithUser(t, dsn, url.UserPassword("nobody_"+role, "hunter2")), check: "connection", cause: "not allowed to connect", remedy: "create the role"},
		"wrong password":      {lazyDSN: wrongPassword, check: "connection", cause: "the password is wrong", remedy: "check the user and password"},
	} {
		t.Run(name, func(t *testing.T) {
			if c.lazyDSN != nil {
				c.dsn = c.lazyDSN(t)
			}

			code, stdout, stderr := tool.on(c.dsn).run(t, append([]string{"check", "--json"}, c.args...)...)
			require.Equal(t, 1, code, "%s%s", stdout, stderr)

			var report struct {
				OK       bool
				Findings []cliFinding
			}

			require.NoError(t, json.Unmarshal([]byte(stdout), &report), stdout)
			require.False(t, report.OK)

			var failed []cliFinding
			for _, f := range report.Findings {
				if !f.OK {
					failed = append(failed, f)
				}
			}

			require.Len(t, failed, 1, stdout)
			require.Equal(t, c.check, failed[0].Check, stdout)
			require.Contains(t, failed[0].Cause, c.cause)
			require.Contains(t, failed[0].Remedy, c.remedy)
			require.NotContains(t, stdout+stderr, "hunter2")
		})
	}
}

// The grants that the check command recommends are sufficient.
func TestA14_CLICheckRecommendsGrantsThatSuffice(t *testing.T) {
	t.Parallel()

	tool := buildCLI(t)
	db, dsn := fixture.OpenPostgresDSN(t)
	role, roleDSN := fixture.RestrictedRole(t, db, dsn)
	_, stdout, _ := tool.on(roleDSN).run(t, "check", "--json")
	var report struct{ Findings []cliFinding }
	require.NoError(t, json.Unmarshal([]byte(stdout), &report), stdout)

	var grants string
	for _, f := range report.Findings {
		_, script, _ := strings.Cut(f.Remedy, "run as the table owner: ")
		grants += script
	}
	require.Contains(t, grants, " TO "+role, stdout)

	_, err := db.Exec(grants)
	require.NoError(t, err, grants)
	code, stdout, stderr := tool.on(roleDSN).run(t, "check")
	require.Zero(t, code, "%s%s", stdout, stderr)

	outbox := fixture.NewOutbox(fixture.OpenPlain(t, roleDSN))
	_, err = outbox.AppendOwn(t.Context(), fixture.Entry("", 1))
	require.NoError(t, err)
}

// D3: checks, migrations, lists and changes work through a pooler in transaction mode.
func TestD8_CLICheckThroughPgBouncer(t *testing.T) {
	t.Parallel()

	direct, through := servicetest.PgBouncerDSN(t)
	fixture.OpenPostgres(t, direct)

	for _, args := range [][]string{
		{"check"}, {"migrate", "down", "--to", "1", "--yes"}, {"migrate", "up"}, {"stats"}, {"inbox", "list"}, {"outbox", "purge", "--dead", "7d", "--yes"},
	} {
		code, stdout, stderr := buildCLI(t).on(through).run(t, args...)
		require.Zero(t, code, "%v: %s%s", args, stdout, stderr)
	}
}

// wrongPassword starts a Postgres server that requires passwords and returns a DSN with a wrong password.
func wrongPassword(t *testing.T) (dsn string) {
	dsn = servicetest.PrivatePostgres(t).URL
	db := fixture.OpenPlain(t, dsn)
	var file string
	require.NoError(t, db.Get(&file, `SHOW hba_file`))

	for _, statement := range []string{
		`CREATE ROLE careful LOGIN PASSWORD 'right'`,
		`COPY (VALUES ('host all postgres all trust'), ('host all all all scram-sha-256')) TO '` + file + `'`,
		`SELECT pg_reload_conf()`,
	} {
		_, err := db.Exec(statement)
		require.NoError(t, err, statement)
	}

	dsn = fixture.WithUser(t, dsn, url.UserPassword("careful", "hunter2"))
	testutil.Eventually(t, "the server to reject the password", func() bool { // the reload is asynchronous
		probe, err := sqlx.Open("postgres", dsn)
		require.NoError(t, err)
		defer probe.Close()
		return probe.Ping() != nil
	})

	return dsn
}

// A14: the check command warns about risky settings but exits with code 0, because they may be intentional.
func TestA14_CLICheckWarns(t *testing.T) {
	t.Parallel()

	tool := buildCLI(t)
	db, dsn := fixture.OpenPostgresDSN(t)
	role, _ := fixture.RestrictedRole(t, db, dsn)
	_, err := db.Exec(`CREATE SCHEMA other; CREATE TABLE other.outbox_messages (LIKE outbox_messages)`)
	require.NoError(t, err)

	for name, c := range map[string]struct{ dsn, cause, remedy string }{
		"access":              {dsn, role + " may read messages", "FROM " + role},
		"search path":         {fixture.WithParameter(t, dsn, "search_path", "public,other"), "public and other", "--schema"},
		"time-outs":           {fixture.WithParameter(t, dsn, "idle_in_transaction_session_timeout", "5000"), "idle_in_transaction_session_timeout is 5s", "less time"},
		"prepared statements": {"", "shares prepared statements", "uow.Unprepared()"},
	} {
		t.Run(name, func(t *testing.T) {
			if c.dsn == "" {
				pooled, through := servicetest.PgBouncerDSN(t)
				fixture.OpenPostgres(t, pooled)
				c.dsn = through
			}

			code, stdout, stderr := tool.on(c.dsn).run(t, "check", "--json")
			require.Zero(t, code, "%s%s", stdout, stderr)

			var report struct{ Findings []cliFinding }
			require.NoError(t, json.Unmarshal([]byte(stdout), &report), stdout)

			var found []cliFinding
			for _, f := range report.Findings {
				if f.Warning && f.Check == name {
					found = append(found, f)
				}
			}

			require.Len(t, found, 1, "%s: %s", name, stdout)
			require.Contains(t, found[0].Cause, c.cause)
			require.Contains(t, found[0].Remedy, c.remedy)
		})
	}
}
