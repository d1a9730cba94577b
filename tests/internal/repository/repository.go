// Package repository builds git repositories from the working tree, for installation and release tests.
package repository

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// Environ returns the process's environment without the user's git configuration and repository.
// The author and date are fixed, so the same files always produce the same commit.
func Environ() []string {
	const date = "2020-01-01T00:00:00Z"
	env := slices.DeleteFunc(os.Environ(), func(variable string) bool {
		return strings.HasPrefix(variable, "GIT_") && !strings.HasPrefix(variable, "GIT_SSL_") && !strings.HasPrefix(variable, "GIT_EXEC_PATH=")
	})
	return append(env, "GOWORK=", "GIT_CONFIG_GLOBAL="+os.DevNull, "GIT_CONFIG_NOSYSTEM=1", "GIT_ATTR_NOSYSTEM=1",
		// Git reads the user's ignore and attributes files even without a configuration.
		"GIT_CONFIG_COUNT=3",
		"GIT_CONFIG_KEY_0=core.excludesFile", "GIT_CONFIG_VALUE_0="+os.DevNull,
		"GIT_CONFIG_KEY_1=core.attributesFile", "GIT_CONFIG_VALUE_1="+os.DevNull,
		"GIT_CONFIG_KEY_2=core.compression", "GIT_CONFIG_VALUE_2=0",
		"GIT_AUTHOR_NAME=test", "GIT_AUTHOR_EMAIL=test@example.com", "GIT_AUTHOR_DATE="+date,
		"GIT_COMMITTER_NAME=test", "GIT_COMMITTER_EMAIL=test@example.com", "GIT_COMMITTER_DATE="+date)
}

// New returns a bare repository with no tags and one commit on main. The commit holds every file under root
// that .gitignore does not exclude. Root does not have to be a git checkout.
func New(t testing.TB, root string) string {
	t.Helper()

	root, err := filepath.Abs(root)
	require.NoError(t, err)
	remote := t.TempDir()
	Run(t, remote, "git", "init", "--quiet", "--bare", "--initial-branch=main")
	Run(t, root, "git", "--git-dir", remote, "--work-tree", root, "add", "--all")
	Run(t, root, "git", "--git-dir", remote, "--work-tree", root, "commit", "--quiet", "--message", "Snapshot the working tree")

	// A single pack is cheaper to clone and fetch than loose objects.
	Run(t, remote, "git", "repack", "-adq", "--window=0")
	return remote
}

// Clone clones remote into a temporary directory, with the given flags of git clone, and returns the directory.
func Clone(t testing.TB, remote string, flags ...string) string {
	t.Helper()
	dir := t.TempDir()
	Run(t, dir, "git", slices.Concat([]string{"clone", "--quiet"}, flags, []string{remote, dir})...)
	return dir
}

// Run runs a command in dir with [Environ] and returns its trimmed output. The test fails if the command does.
func Run(t testing.TB, dir, name string, args ...string) string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), name, args...)
	cmd.Env = Environ()
	cmd.Dir = dir
	out, err := cmd.CombinedOutput()
	require.NoError(t, err, "%s %v: %s", name, args, out)
	return strings.TrimSpace(string(out))
}
