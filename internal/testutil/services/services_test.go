//go:build extended

package services

import (
	"context"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestFreePortsAreDistinctAndCanBeListenedOn(t *testing.T) {
	ports, err := freePorts(20)
	require.NoError(t, err)

	seen := map[int]bool{}
	for _, port := range ports {
		assert.False(t, seen[port], "port %d twice", port)
		seen[port] = true
		listener, err := net.Listen("tcp", net.JoinHostPort("127.0.0.1", strconv.Itoa(port)))
		require.NoError(t, err)
		require.NoError(t, listener.Close())

		if runtime.GOOS == "linux" {
			_, free := reserve(port)
			assert.False(t, free, "another process may take port %d before the server does", port)
		}
	}
}

func TestEnvironmentWinsAndMustAnswer(t *testing.T) {
	t.Setenv(AMQPVariable, "amqp://guest:secret@127.0.0.1:1/")
	t.Setenv(PostgresVariable, "postgres://127.0.0.1:1/")
	ctx, cancel := context.WithCancel(t.Context())
	cancel() // one attempt is enough, because the port is closed
	running, err := Start(ctx, Options{Only: []string{"rabbitmq"}})
	require.Nil(t, running)
	require.ErrorContains(t, err, AMQPVariable+" is set but the server does not answer")
	assert.NotContains(t, err.Error(), "secret")
}

// A broker URL exported for the CLI may point to production, so tests and benchmarks must not use it.
func TestBrokerOfTheCommandLineIsLeftAlone(t *testing.T) {
	const production = "amqp://guest:secret@127.0.0.1:1/"
	ctx, cancel := context.WithCancel(t.Context())
	cancel() // prevents any server from starting

	for also, used := range map[string]bool{"WATERMILL_INBOX_DSN": false, PostgresVariable: true, ExternalVariable: true} {
		for _, own := range []string{PostgresVariable, ExternalVariable} {
			t.Setenv(own, "") // restores the variable after the test
			require.NoError(t, os.Unsetenv(own))
		}

		t.Setenv(AMQPVariable, production)
		t.Setenv(also, "postgres://127.0.0.1:1/")
		_, err := Start(ctx, Options{Only: []string{"rabbitmq"}})
		require.Error(t, err)
		assert.Equal(t, used, strings.Contains(err.Error(), AMQPVariable+" is set"), "with %s: %v", also, err)
		assert.Equal(t, used, os.Getenv(AMQPVariable) == production, also)
	}
}

func TestUnknownServerIsRefused(t *testing.T) {
	_, err := Start(t.Context(), Options{Only: []string{"oracle"}})
	require.EqualError(t, err, `services: no server is called "oracle"; there are postgres, rabbitmq, pgbouncer, redis, mariadb, moto, kafka`)
}

func TestDockerClientWithoutEngineIsNoContainer(t *testing.T) {
	bin := t.TempDir()
	t.Setenv("PATH", bin)
	require.EqualError(t, composeAnswers(t.Context()), "no Docker engine answers")

	// The client prints nothing for the engine's version and still exits 0 in some releases.
	client := "#!/bin/sh\n"
	require.NoError(t, os.WriteFile(filepath.Join(bin, "docker"), []byte(client), 0o755))
	require.EqualError(t, composeAnswers(t.Context()), "no Docker engine answers")

	client = "#!/bin/sh\n[ \"$1\" = info ] && echo 28.0.0\n"
	require.NoError(t, os.WriteFile(filepath.Join(bin, "docker"), []byte(client), 0o755))
	require.EqualError(t, composeAnswers(t.Context()), "the Docker client has no compose plugin")

	client = "#!/bin/sh\necho 28.0.0\n"
	require.NoError(t, os.WriteFile(filepath.Join(bin, "docker"), []byte(client), 0o755))
	require.NoError(t, composeAnswers(t.Context()))
}

func TestAbandonedDirectoriesAreDeletedAndLiveOnesKept(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir())
	live, err := newDirectory()
	require.NoError(t, err)
	abandoned, err := newDirectory()
	require.NoError(t, err)
	require.NoError(t, abandoned.lock.Close()) // as the kernel does for a process that was killed

	removeAbandoned()
	assert.DirExists(t, live.path)
	assert.NoDirExists(t, abandoned.path)

	require.NoError(t, live.remove())
	assert.NoDirExists(t, live.path)
}

func TestScriptPassesItsArgumentsOnWhateverTheyHold(t *testing.T) {
	c := command{path: "/bin/sh", arguments: []string{"-c", `printf '%s|' "$GREETING" "$@"`, "name"}, directory: t.TempDir(),
		variables: []string{"GREETING=it's $HOME"}}
	path, err := writeControl(c.directory, "control", c.script())
	require.NoError(t, err)
	out, err := exec.CommandContext(t.Context(), path, "a b", "*").CombinedOutput()
	require.NoError(t, err)
	assert.Equal(t, "it's $HOME|a b|*|", string(out))
}

func TestFailedStartSaysWhatTheServerPrintedAndLeavesNothing(t *testing.T) {
	dir := t.TempDir()
	shell := func(line string) command {
		return command{path: "/bin/sh", arguments: []string{"-c", line}, directory: dir}
	}
	helper := shell("exec sleep 1000")
	helper.crashSignal = 15

	s := &Server{
		kind: kind{name: "example", ping: func(context.Context, string) error { return assert.AnError }},
		node: &node{log: filepath.Join(dir, "log"), run: []command{helper, shell("echo the reason; exit 3")}},
	}

	err := s.Start(t.Context())
	require.ErrorContains(t, err, "services: example did not start: sh ended by itself (exit status 3); it printed:\nthe reason")
	assert.Empty(t, s.running)
}

func TestWhatStandsBeforeAnotherComesWithIt(t *testing.T) {
	for _, only := range [][]string{{"pgbouncer"}, {"pgbouncer", "postgres"}} {
		chosen, err := choose(only)
		require.NoError(t, err)
		assert.Equal(t, []string{"postgres", "pgbouncer"}, names(chosen))
	}
}

func TestPoolerLeadsToThePostgresItIsGiven(t *testing.T) {
	text, err := pgbouncerConfig(1234, "postgres://me:it's@db.example:5433/postgres?sslmode=disable")
	require.NoError(t, err)
	assert.Contains(t, text, "* = host=db.example port=5433 user=me password='it''s'\n")
	assert.Contains(t, text, "listen_port = 1234\n")

	text, err = pgbouncerConfig(1, "postgres://me@db.example/")
	require.NoError(t, err)
	assert.Contains(t, text, "* = host=db.example port=5432 user=me\n")

	_, err = pgbouncerConfig(1, "host=db.example user=me")
	require.ErrorContains(t, err, PostgresVariable)
}

func TestContainerWithoutAToolHasNoControlScript(t *testing.T) {
	for _, k := range kinds {
		n, err := composeNode(t.TempDir(), "compose.yaml", "docker", k, "postgres://postgres@127.0.0.1:5432/")
		require.NoError(t, err)
		assert.Equal(t, k.control != "", n.control != "", k.name) // a script needs a variable name to be exported under
	}
}

func TestRedisIsAskedAsItsURLSays(t *testing.T) {
	server, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer func() { _ = server.Close() }()

	host := server.Addr().String()
	for _, c := range []struct{ address, asks, answers, fault string }{
		{"redis://" + host, "*1\r\n$4\r\nPING\r\n", "+PONG\r\n", ""},
		{"redis://:secret@" + host + "/2", "*2\r\n$4\r\nAUTH\r\n$6\r\nsecret\r\n*1\r\n$4\r\nPING\r\n", "+OK\r\n+PONG\r\n", ""},
		{"redis://me:secret@" + host, "*3\r\n$4\r\nAUTH\r\n$2\r\nme\r\n$6\r\nsecret\r\n", "-WRONGPASS invalid username-password pair or user is disabled.\r\n", "AUTH is answered by -WRONGPASS"},
		{"redis://" + host, "*1\r\n$4\r\nPING\r\n", "-LOADING Redis is loading the dataset in memory\r\n", "PING is answered by -LOADING"},
	} {
		asked := make(chan string, 1)
		go func() {
			connection, err := server.Accept()
			if err != nil {
				return
			}
			_, _ = connection.Write([]byte(c.answers))
			text, _ := io.ReadAll(connection)
			asked <- string(text)
			_ = connection.Close()
		}()

		err := pingRedis(t.Context(), c.address)
		if c.fault == "" {
			require.NoError(t, err, c.address)
		} else {
			require.ErrorContains(t, err, c.fault)
		}

		assert.Equal(t, c.asks, <-asked)
	}

	require.ErrorContains(t, pingRedis(t.Context(), "localhost:6379"), "redis://user:password@host:port")
}
