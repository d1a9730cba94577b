//go:build extended

package cli_test

import (
	"fmt"
	"net/url"
	"strings"
	"testing"

	_ "github.com/go-sql-driver/mysql"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/fixture"
)

func TestCLIAcceptsTheServicesConnectionString(t *testing.T) {
	t.Parallel()

	tool := buildCLI(t)
	works := func(t *testing.T, dsn string, commands ...string) {
		for _, command := range commands {
			code, stdout, stderr := tool.on(dsn).run(t, strings.Fields(command)...)
			assert.Zero(t, code, "%s: %s: %s%s", dsn, command, stdout, stderr)
		}
	}

	advises := func(t *testing.T, foreign string, advice map[string]string) {
		for dsn, want := range advice {
			code, stdout, stderr := tool.on(dsn).run(t, "check")
			assert.NotZero(t, code, dsn)
			assert.Contains(t, stdout+stderr, want, dsn)
			assert.NotContains(t, stdout+stderr, foreign, dsn)
		}
	}

	t.Run("postgres", func(t *testing.T) {
		dsn := servicetest.PostgresDSN(t)
		u, err := url.Parse(dsn)
		require.NoError(t, err)
		password, _ := u.User.Password()
		keywords := fmt.Sprintf("host=%s port = %s user=%s password='%s' dbname=%s", u.Hostname(), u.Port(), u.User.Username(), password, u.Path[1:])
		works(t, dsn+"&pool_max_conns=20", "migrate up", "check", "stats", "failures", "inbox list", "outbox list", "inbox pause billing -y", "erase --tenant acme -y")

		for _, dsn := range []string{
			dsn + "&default_query_exec_mode=simple_protocol&statement_cache_capacity=0",
			dsn + "&binary_parameters=yes",
			strings.Replace(dsn, u.Host, u.Host+","+u.Host, 1),
			strings.Replace(dsn, "postgres", "POSTGRES", 1),
			keywords + " TimeZone=UTC",
			keywords + " pool_max_conn_lifetime=1h channel_binding=prefer",
		} {
			works(t, dsn, "check")
		}

		advises(t, "tls=", map[string]string{
			dsn + "&schema=public":                       "remove that parameter",
			dsn + "&pool_max_conns=many":                 "invalid pool_max_conns",
			keywords + " sslmode=on":                     "invalid sslmode",
			keywords + " sslmode=verify-full":            "sslrootcert",
			keywords + " fallback_application_name=shop": `parameter "fallback_application_name"`,
		})
	})

	t.Run("mysql", func(t *testing.T) {
		dsn, _, _ := strings.Cut(servicetest.MySQLDSN(t), "?")
		works(t, dsn+"?parseTime=true&loc=Local&charset=utf8mb4&multiStatements=true&tls=preferred", "migrate up", "check", "stats")
		advises(t, "sslmode", map[string]string{
			dsn + "?useSSL=false":      "remove the parameters",
			dsn + "?ssl-mode=DISABLED": "remove the parameters",
			dsn + "?tls=true":          "tls=false",
			dsn + "?tls=custom":        "only the service has registered",
		})
	})
}

func TestCLIIgnoresTheDatabasesEncodingAndDateStyle(t *testing.T) {
	t.Parallel()

	db, dsn := fixture.OpenPostgresDSN(t)
	_, err := db.Exec(`INSERT INTO outbox_messages (topic, message_id, payload, metadata, due_at) VALUES ('orders', 'größe', '', '{}', now())`)
	require.NoError(t, err)

	var database string
	require.NoError(t, db.Get(&database, `SELECT quote_ident(current_database())`))
	for _, setting := range []string{"client_encoding = 'LATIN1'", "DateStyle = 'German'"} {
		_, err := db.Exec("ALTER DATABASE " + database + " SET " + setting)
		require.NoError(t, err)
	}

	for _, command := range []string{"check", "migrate status", "stats", "outbox list --state pending", "outbox show 1"} {
		code, stdout, stderr := buildCLI(t).on(dsn).run(t, strings.Fields(command)...)
		require.Zero(t, code, "%s: %s%s", command, stdout, stderr)
		if strings.HasPrefix(command, "outbox") {
			require.Contains(t, stdout, "größe", command)
		}
	}
}
