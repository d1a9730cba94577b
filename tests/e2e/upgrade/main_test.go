//go:build extended

// Package upgrade tests the migration to schema version 2, and back, with processes of the last release of version 1.
// It builds that release from the repository's history, so it needs a git clone.
package upgrade

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
)

const (
	root = "../../.."

	oldCommit = "b51448da"
	// oldMigration is the last migration of oldCommit.
	oldMigration = 10
)

// buildDir holds the probes and the source of the old release.
var buildDir string

func TestMain(m *testing.M) { servicetest.VerifyTestMain(withBuildDir{m}) }

// withBuildDir runs the tests while buildDir exists.
type withBuildDir struct{ *testing.M }

func (m withBuildDir) Run() int {
	dir, err := os.MkdirTemp("", "upgrade")
	if err != nil {
		panic(err)
	}
	defer func() { _ = os.RemoveAll(dir) }()

	buildDir = dir
	return m.M.Run()
}

// A release returns the path of testdata/probe, built with that release.
type release func() (string, error)

var (
	newRelease release = sync.OnceValues(func() (string, error) { return buildProbe("new", root) })
	oldRelease release = sync.OnceValues(func() (string, error) {
		source, err := extractOldRelease()
		if err != nil {
			return "", err
		}
		if err := useCurrentSQLiteDriver(source); err != nil {
			return "", err
		}
		return buildProbe("old", source)
	})
)

func extractOldRelease() (dir string, err error) {
	archive := filepath.Join(buildDir, "old.tar")
	if err := runIn(root, "git", "archive", "--output", archive, oldCommit, ":!tests/compat"); err != nil {
		return "", fmt.Errorf(`use a git clone, and run "git fetch --unshallow" if it is shallow: %w`, err)
	}

	dir = filepath.Join(buildDir, oldCommit)
	if err := os.Mkdir(dir, 0o700); err != nil {
		return "", err
	}
	return dir, runIn(dir, "tar", "-xf", archive)
}

// useCurrentSQLiteDriver makes the release in source use this checkout's SQLite driver. Some rows do not record
// whether a payload without bytes is nil or empty, and the driver's versions read those differently.
func useCurrentSQLiteDriver(source string) error {
	current, err := exec.Command("go", "list", "-m", "-f", "{{.Path}}@{{.Version}}", "modernc.org/sqlite").Output()
	if err != nil {
		return err
	}
	return runIn(filepath.Join(source, "cmd", "watermill-inbox"), "go", "mod", "edit", "-require", strings.TrimSpace(string(current)))
}

// buildProbe builds the CLI in source, with the probe's files laid over it.
func buildProbe(name, source string) (path string, err error) {
	probeDir, err := filepath.Abs("testdata/probe")
	if err != nil {
		return "", err
	}
	files, err := os.ReadDir(probeDir)
	if err != nil {
		return "", err
	}

	replacements := map[string]string{}
	for _, file := range files {
		replacements[filepath.Join("cmd", "watermill-inbox", file.Name())] = filepath.Join(probeDir, file.Name())
	}
	overlay, err := json.Marshal(map[string]any{"Replace": replacements})
	if err != nil {
		return "", err
	}
	overlayFile := filepath.Join(buildDir, name+".json")
	if err := os.WriteFile(overlayFile, overlay, 0o600); err != nil {
		return "", err
	}

	// With -trimpath, the build cache does not depend on the temporary directory.
	path = filepath.Join(buildDir, name)
	return path, runIn(source, "go", "build", "-trimpath", "-buildvcs=false", "-overlay", overlayFile, "-o", path, "./cmd/watermill-inbox")
}

func runIn(dir, name string, args ...string) error {
	cmd := exec.Command(name, args...)
	cmd.Dir = dir
	cmd.Env = append(cmd.Environ(), "GOWORK=") // each release has its own workspace

	if output, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w\n%s", cmd, err, output)
	}
	return nil
}

// process is a running probe.
type process struct {
	t        *testing.T
	commands *json.Encoder
	replies  *json.Decoder
	// exit ends the process without stopping its service first.
	exit func()
}

// start starts a probe on db. It runs until the test ends, and its log is shown if the test fails.
func (r release) start(t *testing.T, db *database) *process {
	path, err := r()
	require.NoError(t, err)

	var log bytes.Buffer
	cmd := exec.Command(path, db.dialect.Name, db.dsn)
	cmd.Stderr = &log
	stdin, err := cmd.StdinPipe()
	require.NoError(t, err)
	stdout, err := cmd.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, cmd.Start())

	exit := sync.OnceFunc(func() {
		assert.NoError(t, stdin.Close())
		assert.NoError(t, cmd.Wait())
	})
	t.Cleanup(func() {
		exit()
		if t.Failed() && log.Len() > 0 {
			t.Logf("log of the %s release:\n%s", filepath.Base(path), &log)
		}
	})

	return &process{t: t, commands: json.NewEncoder(stdin), replies: json.NewDecoder(stdout), exit: exit}
}

// try runs a command of the probe, and returns its error.
func (p *process) try(command ...string) error {
	p.t.Helper()
	return p.query(nil, command...)
}

// do runs a command that must succeed.
func (p *process) do(command ...string) {
	p.t.Helper()
	require.NoError(p.t, p.try(command...), "%q", command)
}

// query is like try, and decodes the command's result into result, unless that is nil.
func (p *process) query(result any, command ...string) error {
	p.t.Helper()
	require.NoError(p.t, p.commands.Encode(command))

	reply := struct {
		Result any
		Error  string
	}{Result: result}
	err := p.replies.Decode(&reply)
	require.NotErrorIs(p.t, err, io.EOF, "the probe exited during %q", command)
	require.NoError(p.t, err)

	if reply.Error != "" {
		return errors.New(reply.Error)
	}
	return nil
}

// cli runs a command of the CLI with --json, and returns its decoded output.
func (p *process) cli(args ...string) (output map[string]any) {
	p.t.Helper()

	var text string
	require.NoError(p.t, p.query(&text, append([]string{"cli", "--json"}, args...)...), "%q", args)
	require.NoError(p.t, json.Unmarshal([]byte(text), &output), "%q", args)
	return output
}
