// Package cli_test runs the command-line tool against real databases and brokers.
package cli_test

import (
	"bytes"
	"encoding/json"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/tests/services/servicetest"
)

func TestMain(m *testing.M) { servicetest.VerifyTestMain(m) }

// cli is the command line tool, built for the test.
type cli struct {
	path string
	env  []string
}

func buildCLI(t *testing.T) cli {
	t.Helper()
	path := filepath.Join(t.TempDir(), "watermill-inbox")
	// Unlike "go build", "go run" caches the linked executable.
	out, err := exec.CommandContext(t.Context(), "go", "run", "-exec", "cp", "../../../cmd/watermill-inbox", path).CombinedOutput()
	require.NoError(t, err, "%s", out)
	return cli{path: path}
}

// on gives the tool a database, by the environment.
func (c cli) on(dsn string, more ...string) cli {
	c.env = append([]string{"WATERMILL_INBOX_DSN=" + dsn}, more...)
	return c
}

func (c cli) command(t *testing.T, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(t.Context(), c.path, args...)
	cmd.Env = append(os.Environ(), c.env...)
	return cmd
}

// run runs the tool to its end. It never gets a terminal.
func (c cli) run(t *testing.T, args ...string) (code int, stdout, stderr string) {
	t.Helper()
	var out, failures bytes.Buffer
	cmd := c.command(t, args...)
	cmd.Stdout, cmd.Stderr = &out, &failures
	err := cmd.Run()
	var exit *exec.ExitError
	if err != nil && !errors.As(err, &exit) {
		require.NoError(t, err)
	}
	return cmd.ProcessState.ExitCode(), out.String(), failures.String()
}

// json runs a command that must succeed, and reads what it writes.
func (c cli) json(t *testing.T, into any, args ...string) {
	t.Helper()
	code, stdout, stderr := c.run(t, append(args, "--json")...)
	require.Zero(t, code, "%v: %s", args, stderr)
	require.NoError(t, json.Unmarshal([]byte(stdout), into), stdout)
}
