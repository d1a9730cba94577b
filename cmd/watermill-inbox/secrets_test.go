package main

import (
	"bytes"
	"errors"
	"net"
	"path/filepath"
	"strings"
	"testing"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/cli"
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/secrets"
)

const password = "hunter%202" // "hunter 2"

// No command prints a connection string or password, even after a usage error.
func TestD6_SecretsAreNeverShown(t *testing.T) {
	const (
		postgres = "postgres://me:" + password + "@127.0.0.1:1/nowhere"
		rabbit   = "amqp://me:" + password + "@127.0.0.1:1/"
	)

	for _, dsn := range []string{
		postgres, postgres + "?connect_timeout=1&password=" + password, "postgres://me:hunter 2@127.0.0.1:1/x", "postgres://me:hunter%2@[::1/x",
		"mysql://me:" + password + "@" + hangsUp(t) + "/x", "host=127.0.0.1 port=1 password=" + password,
		"host=127.0.0.1 port=1 password='hunter 2' pool_max_conns=2", "host=127.0.0.1 port=1 password=my hunter", postgres + "?pool_max_conns=x&sslpassword=hunter3",
	} {
		for _, args := range [][]string{
			{"migrate", "up"}, {"migrate", "status"}, {"outbox", "list"}, {"check"}, {"check", "--json"}, {"stats"}, {"inbox", "replay", "--all", "--yes"},
			{"forward", "--amqp-url", rabbit}, {"--help"}, {"check", "--help"}, {"forward", "--help"}, {"migrate", "up", "x"}, {"nonsense"},
			{"migrate", "up", dsn}, {dsn}, {"outbox", "show", dsn}, {"outbox", "requeue", dsn}, {"migrate", dsn},
		} {
			for _, e := range []environment{{"WATERMILL_INBOX_DSN": dsn, "WATERMILL_INBOX_AMQP_URL": rabbit}, {}} {
				if len(e) == 0 {
					args = append([]string{"--dsn", dsn}, args...)
				}

				r := e.run(t, args...)
				for _, out := range []string{r.stdout, r.stderr} {
					require.NotContains(t, out, "hunter", "%q", args)
					require.NotContains(t, out, dsn)
				}
			}
		}
	}

	for _, url := range []string{"http://me:hunter@x", "amqp://me:hun/ter@x", "hunter"} {
		r := environment{"WATERMILL_INBOX_DSN": "x.db", "WATERMILL_INBOX_AMQP_URL": url}.run(t, "forward")
		require.NotContains(t, r.stderr, "hun")
	}

	e := environment{"WATERMILL_INBOX_DSN": "x.db", "WATERMILL_INBOX_BATCH": "amqp://me:hunter@x"}
	r := e.run(t, "forward")
	require.Equal(t, exitUsage, r.code)
	require.Contains(t, r.stderr, "WATERMILL_INBOX_BATCH is invalid; use an integer")
	require.NotContains(t, r.stderr, "hunter")

	long := "amqp://me:hunter" + strings.Repeat("2", 64) + "@x" // truncated before the host in error messages
	e = migrated(t)
	e["WATERMILL_INBOX_AMQP_URL"] = "amqp://127.0.0.1:1/"
	for _, args := range [][]string{
		{"forward", "--batch", long}, {"forward", "--log-level", long}, {"forward", "--listen", long}, {"inbox", "list", "--state", long},
		{"outbox", "list", "--state", long}, {"migrate", "print", "--dialect", long}, {"stats", "--table-inbox", long},
	} {
		r := e.run(t, args...)
		require.Equal(t, exitUsage, r.code)
		require.Contains(t, r.stderr, "amqp://"+secrets.Placeholder, "%v", args)
		require.NotContains(t, r.stderr, "hunter", "%v", args)
	}
}

// hangsUp returns the address of a server that closes every connection immediately.
func hangsUp(t *testing.T) string {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)

	ended := make(chan struct{})
	go func() {
		defer close(ended)
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			_ = conn.Close()
		}
	}()

	t.Cleanup(func() {
		require.NoError(t, listener.Close())
		<-ended
	})

	return listener.Addr().String()
}

// The exit code distinguishes a usage error, which changes nothing, from a failure.
func TestExitCodes(t *testing.T) {
	e := environment{}
	for _, args := range [][]string{
		{"nonsense"}, {"--nonsense"}, {"migrate"}, {"migrate", "sideways"}, {"outbox", "list", "--limit", "x"}, {"stats"}, {"--dsn", "ftp://x", "stats"},
		{"--dsn", "x.db", "--table-inbox", "Bad Name", "stats"}, {"check", "extra"}, {"--dsn", "x.db", "outbox", "list", "--state", "lost"}, {"--dsn", "x.db", "outbox", "list", "--limit", "0"},
		{"--dsn", "x.db", "inbox", "list", "--limit", "1001"}, {"--dsn", "x.db", "--config", "none.yaml", "stats"}, {"--dsn"}, {"check", "--retention", "-1h"},
	} {
		r := e.run(t, args...)
		require.Equal(t, exitUsage, r.code, "%v: %s", args, r.stderr)
		require.NotEmpty(t, r.stderr, "%v", args)
		require.Empty(t, r.stdout, "%v", args)
	}

	require.Equal(t, exitFailed, environment{"WATERMILL_INBOX_DSN": filepath.Join(t.TempDir(), "none.db")}.run(t, "stats").code)
	require.Equal(t, exitOK, e.run(t, "--help").code)
	require.Contains(t, e.ok(t, "completion", "bash"), "watermill-inbox")
}

// Passwords are redacted in every encoding that a driver's error may use, and in URLs that were never
// added to the Redactor.
func TestD6_RedactHidesEveryForm(t *testing.T) {
	var told secrets.Redactor
	told.Add("postgres://me:p%20w%2F1@host/x?password=other")

	for _, text := range []string{"p w/1", "p%20w%2F1", "p+w%2F1", "other", "postgres://me:p%20w%2F1@host/x?password=other"} {
		require.Equal(t, "failed: "+secrets.Placeholder+".", told.Redact("failed: "+text+"."))
	}

	told.Add("me:hunter2@127.0.0.1:5432/shop") // without its scheme
	require.Equal(t, "me:"+secrets.Placeholder+"@127.0.0.1:5432/shop is no file", told.Redact("me:hunter2@127.0.0.1:5432/shop is no file"))

	var nothing secrets.Redactor
	require.Equal(t, "dial amqp://"+secrets.Placeholder+"@host:1/ refused", nothing.Redact("dial amqp://me:pw@host:1/ refused"))
	require.Equal(t, "host=x password="+secrets.Placeholder+" port=1", nothing.Redact("host=x password='p w' port=1"))
	require.Equal(t, "no such file: orders.db", nothing.Redact("no such file: orders.db"))
	require.Equal(t, `--batch "me:`+secrets.Placeholder+`@127.0.0.1" does not fit`, nothing.Redact(`--batch "me:pw@127.0.0.1" does not fit`))
	require.Equal(t, "set --dsn to postgres://… or a path", nothing.Redact("set --dsn to postgres://… or a path"))
	require.Equal(t, "cut: amqp://"+secrets.Placeholder+"…", nothing.Redact("cut: amqp://me:p…"))

	var log bytes.Buffer
	app := &cli.App{Stderr: &log, Secrets: told}
	logger, err := app.Logger("info")
	require.NoError(t, err)

	logger.Error("failed for p w/1", errors.New("p w/1"), watermill.LogFields{"text": "p w/1"})
	require.NotContains(t, log.String(), "p w/1")
	require.Contains(t, log.String(), secrets.Placeholder)
}

// The second URL of a list would become part of the database name, which servers quote in errors.
func TestD6_DatabaseURLListIsRejected(t *testing.T) {
	for _, scheme := range []string{"postgres", "mysql"} {
		address := scheme + "://me:" + password + "@" + hangsUp(t) + "/shop"
		r := environment{"WATERMILL_INBOX_DSN": address + "," + address}.run(t, "stats")
		require.Equal(t, exitUsage, r.code)
		require.Contains(t, r.stderr, "is a list of URLs")
		require.NotContains(t, r.stderr, "hunter")
	}
}
