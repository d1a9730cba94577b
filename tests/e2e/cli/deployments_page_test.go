//go:build extended

package cli_test

import (
	"encoding/json"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/go-sql-driver/mysql"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// The tests in this file run the commands of docs/deployments.md.

// pageScripts returns the shell code blocks of a section of the page.
func pageScripts(t *testing.T, heading string) []string {
	return pageBlocks(t, "deployments.md", heading, "sh")
}

// pageBlocks returns the code blocks in the given language from a section of a page.
func pageBlocks(t *testing.T, file, heading, language string) (blocks []string) {
	page, err := os.ReadFile("../../../docs/" + file)
	require.NoError(t, err)

	_, section, found := strings.Cut(string(page), "\n## "+heading+"\n")
	require.True(t, found, heading)
	section, _, _ = strings.Cut(section, "\n## ")

	for _, block := range regexp.MustCompile("(?s)```"+language+"\n(.*?)```").FindAllStringSubmatch(section, -1) {
		blocks = append(blocks, block[1])
	}
	return blocks
}

// shell runs a script with the CLI on its path, and returns its standard output. A failure in a pipeline fails the test.
func (d deployment) shell(script string, variables ...string) string {
	d.t.Helper()

	cmd := exec.CommandContext(d.t.Context(), "bash", "-e", "-o", "pipefail", "-c", script)
	cmd.Env = append(os.Environ(), "PATH="+filepath.Dir(d.tool.path)+string(os.PathListSeparator)+os.Getenv("PATH"))
	cmd.Env = append(cmd.Env, variables...)
	var stderr strings.Builder
	cmd.Stderr = &stderr

	stdout, err := cmd.Output()
	require.NoError(d.t, err, "%s%s", stdout, &stderr)
	return string(stdout)
}

// installing serializes the installations of parallel tests.
var installing sync.Mutex

// installClient installs the Debian package of a database client, unless that program is found. The packages of the
// PostgreSQL and MariaDB servers include their clients, but a server may run in a container, and SQLite has none.
func installClient(t *testing.T, program, debianPackage string) {
	installing.Lock()
	defer installing.Unlock()

	if _, err := exec.LookPath(program); err != nil {
		require.NoError(t, services.Install(t.Context(), os.Stderr, debianPackage), "the test needs %s", program)
	}
}

// postgresClients returns shell functions that select the clients of the test server's own version, because pg_dump
// rejects a newer server.
func postgresClients(t *testing.T) string {
	if os.Getenv("WATERMILL_INBOX_POSTGRES_BIN") == "" {
		installClient(t, "pg_dump", "postgresql-client")
		return ""
	}

	return `
		pg_dump() { "$WATERMILL_INBOX_POSTGRES_BIN/pg_dump" "$@"; }
		psql() { "$WATERMILL_INBOX_POSTGRES_BIN/psql" "$@"; }
	`
}

// copySchema runs the one line of script that dumps the kind of database that source and target are.
func copySchema(t *testing.T, script string, source, target deployment) {
	line := func(program string) string {
		found := regexp.MustCompile(`(?m)^` + program + ` .*`).FindString(script)
		require.NotEmpty(t, found, program)
		return found
	}

	switch source.dialect.Name {
	case dialect.Postgres.Name:
		target.shell(postgresClients(t)+line("pg_dump"), "SOURCE="+source.dsn, "TARGET="+target.dsn)

	case dialect.SQLite.Name:
		installClient(t, "sqlite3", "sqlite3")
		target.shell(line("sqlite3"), "SOURCE="+source.dsn, "TARGET="+target.dsn)

	default:
		installClient(t, "mariadb-dump", "mariadb-client")
		from, err := mysql.ParseDSN(source.dsn)
		require.NoError(t, err)
		to, err := mysql.ParseDSN(target.dsn)
		require.NoError(t, err)
		host, port, err := net.SplitHostPort(from.Addr)
		require.NoError(t, err)

		// These functions give both clients the test server's address, which users have in an option file.
		options := fmt.Sprintf("--no-defaults --protocol=tcp --host=%s --port=%s --user=%s", host, port, from.User)
		functions := fmt.Sprintf(`
			mariadb-dump() { command mariadb-dump %[1]s "$@"; }
			mariadb() { command mariadb %[1]s "$@"; }
		`, options)
		target.shell(functions+line("mariadb-dump"), "SOURCE="+from.DBName, "TARGET="+to.DBName, "MYSQL_PWD="+from.Passwd)
	}
}

// D3: a service runs on a schema-only dump after the command that its startup error names.
func TestD3_SchemaOnlyDump(t *testing.T) {
	t.Parallel()

	scripts := pageScripts(t, "Dumps and test databases")
	require.Len(t, scripts, 2)
	dump := scripts[0]
	repair := scripts[1]

	for name, prepare := range map[string][]string{
		"latest migration": {"migrate", "status"},
		"migration 7":      {"migrate", "down", "--to", "7", "--yes"},
		"throttle tables":  {"migrate", "throttle"},
	} {
		t.Run(name, func(t *testing.T) {
			onEveryDatabase(t, func(t *testing.T, source deployment) {
				source.succeed("migrate", "up")
				source.succeed(prepare...)
				target := newDeployment(t, source.dialect)
				copySchema(t, dump, source, target)
				target.requireStartupError("the tables have no version", "watermill-inbox migrate up")

				require.Contains(t, target.shell(repair, "TARGET_DSN="+target.dsn), upToDate)

				require.Zero(t, target.count("inbox_stored_overruns"), "the table of migration 9 exists")
				require.NotContains(t, target.succeed("check"), "is not applied")
				target.accept("order")
				target.requireHandled("order")
			})
		})
	}
}

// addUnfinishedMessages stores a due and a scheduled message in both the inbox and the outbox.
func (d deployment) addUnfinishedMessages() {
	for id, dueAt := range map[string]time.Time{"due": {}, "scheduled": time.Now().Add(time.Hour)} {
		envelope := outboxstore.Envelope{Message: message.NewMessage(id, nil), DueAt: dueAt}
		_, err := inboxstore.New(d.work()).AcceptOwn(d.t.Context(), inboxstore.Envelope{Consumer: "jobs", Envelope: envelope})
		require.NoError(d.t, err)

		envelope.Topic = "events"
		_, err = outboxstore.New(d.work()).AppendOwn(d.t.Context(), envelope)
		require.NoError(d.t, err)
	}
}

// A staging copy has the application's data, but none of production's messages.
func TestStagingCopyHasNoMessages(t *testing.T) {
	t.Parallel()

	scripts := pageScripts(t, "Staging copies")
	require.Len(t, scripts, 2)

	fill := func(d deployment) {
		d.succeed("migrate", "up")
		d.addUnfinishedMessages()
		d.exec(`CREATE TABLE orders AS SELECT 1 AS id`)
	}
	requireClean := func(t *testing.T, staging deployment) {
		require.Equal(t, 1, staging.count("orders"))
		require.Zero(t, staging.count("inbox_stored"))
		require.Zero(t, staging.count("outbox_messages"))
		staging.accept("staging")
		staging.requireHandled("staging")
	}

	t.Run("dump without the rows", func(t *testing.T) {
		production := newDeployment(t, dialect.Postgres)
		fill(production)

		// A pattern without a schema would miss the tables outside search_path.
		production.exec(`CREATE SCHEMA app`)
		production.succeed("migrate", "up", "--schema", "app")
		production.exec(`INSERT INTO app.outbox_messages SELECT * FROM outbox_messages`)

		staging := newDeployment(t, dialect.Postgres)
		staging.shell(postgresClients(t)+scripts[0], "PRODUCTION="+production.dsn, "STAGING="+staging.dsn)

		requireClean(t, staging)
		require.Zero(t, staging.count("app.outbox_messages"))
		require.Equal(t, 2, production.count("outbox_messages"))
	})

	t.Run("second run", func(t *testing.T) {
		production := newDeployment(t, dialect.Postgres)
		fill(production)
		staging := newDeployment(t, dialect.Postgres)
		variables := []string{"PRODUCTION=" + production.dsn, "STAGING=" + staging.dsn}
		staging.shell(postgresClients(t)+scripts[0], variables...)

		output := staging.shell(postgresClients(t)+scripts[0]+`echo "exit code $?"`, variables...)

		require.Regexp(t, `exit code [1-9]`, output)
		requireClean(t, staging)
	})

	t.Run("snapshot", func(t *testing.T) {
		onEveryDatabase(t, func(t *testing.T, staging deployment) {
			fill(staging)

			// The test has no terminal on which to confirm the deletion.
			confirmed := strings.Replace(scripts[1], "migrate down", "migrate down --yes", 1)
			staging.shell(confirmed, "STAGING="+staging.dsn)

			requireClean(t, staging)
		})
	})
}

// The counts that the page gives to an autoscaler include every unfinished message, while no process is running.
func TestStatsShowTheBacklogToAnAutoscaler(t *testing.T) {
	t.Parallel()

	scripts := pageScripts(t, "Autoscaling and scale to zero")
	require.Len(t, scripts, 1)

	onEveryDatabase(t, func(t *testing.T, d deployment) {
		backlog := func() int {
			var stats struct {
				Outbox struct{ Pending, Leased int }
				Inbox  []struct{ Accepted, Leased, Waiting int }
			}
			require.NoError(t, json.Unmarshal([]byte(d.shell(scripts[0], "WATERMILL_INBOX_DSN="+d.dsn)), &stats))

			sum := stats.Outbox.Pending + stats.Outbox.Leased
			for _, consumer := range stats.Inbox {
				sum += consumer.Accepted + consumer.Leased + consumer.Waiting
			}
			return sum
		}

		d.succeed("migrate", "up")
		require.Zero(t, backlog())

		d.addUnfinishedMessages()
		d.succeed("inbox", "pause", "jobs", "--yes")
		require.Equal(t, 4, backlog())
	})
}
