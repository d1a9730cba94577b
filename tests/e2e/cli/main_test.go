//go:build extended

// Package cli_test runs the command-line tool against real databases and brokers.
package cli_test

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
)

func TestMain(m *testing.M) { servicetest.VerifyTestMain(removingTool{m}) }

// removingTool runs the tests, and then deletes buildDir.
type removingTool struct{ tests *testing.M }

func (r removingTool) Run() int {
	defer func() { _ = os.RemoveAll(buildDir) }()
	return r.tests.Run()
}

// buildDir holds the executable that all tests share. It is empty until a test needs the tool.
var buildDir string

var buildOnce = sync.OnceValues(func() (path string, err error) {
	if buildDir, err = os.MkdirTemp("", "watermill-inbox-cli"); err != nil {
		return "", err
	}

	path = filepath.Join(buildDir, "watermill-inbox")

	// Unlike "go build", "go run" caches the linked executable.
	if out, err := exec.Command("go", "run", "-exec", "cp", "../../../cmd/watermill-inbox", path).CombinedOutput(); err != nil {
		return "", fmt.Errorf("%w: %s", err, out)
	}

	return path, nil
})

// cli is the command line tool.
type cli struct {
	path string
	env  []string
}

func buildCLI(t *testing.T) cli {
	t.Helper()
	path, err := buildOnce()
	require.NoError(t, err)
	return cli{path: path}
}

// on returns a copy of c with the DSN and any further variables in its environment.
func (c cli) on(dsn string, more ...string) cli {
	c.env = append([]string{"WATERMILL_INBOX_DSN=" + dsn}, more...)
	return c
}

func (c cli) command(t *testing.T, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(t.Context(), c.path, args...)
	cmd.Env = append(os.Environ(), c.env...)
	return cmd
}

// run runs the CLI without a terminal and waits for it to exit.
func (c cli) run(t *testing.T, args ...string) (code int, stdout, stderr string) {
	t.Helper()

	var out, failures bytes.Buffer
	cmd := c.command(t, args...)
	cmd.Stdout = &out
	cmd.Stderr = &failures

	err := cmd.Run()
	var exit *exec.ExitError
	if err != nil && !errors.As(err, &exit) {
		require.NoError(t, err)
	}

	return cmd.ProcessState.ExitCode(), out.String(), failures.String()
}

// json runs a command that must succeed and decodes its JSON output.
func (c cli) json(t *testing.T, into any, args ...string) {
	t.Helper()
	code, stdout, stderr := c.run(t, append(args, "--json")...)
	require.Zero(t, code, "%v: %s", args, stderr)
	require.NoError(t, json.Unmarshal([]byte(stdout), into), stdout)
}
