//go:build release

package install

import (
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/tests/internal/repository"
)

// moduleCache returns the environment for a temporary module cache, which keeps the test's versions of the library
// out of the user's cache. Third-party modules are symbolic links into the user's cache, so they are downloaded once.
func moduleCache(t *testing.T) []string {
	dir := t.TempDir()
	t.Cleanup(func() { removeReadOnly(t, dir) })

	shared := repository.Run(t, root, "go", "env", "GOMODCACHE")
	link := func(name string) {
		target := filepath.Join(shared, name)
		link := filepath.Join(dir, name)
		require.NoError(t, os.MkdirAll(target, 0o755))
		require.NoError(t, os.MkdirAll(filepath.Dir(link), 0o755))
		require.NoError(t, os.Symlink(target, link))
	}

	link("cache/download/sumdb")
	for prefix := range thirdParties(t) {
		link(prefix)
		link("cache/download/" + prefix)
	}

	// The go command's package index is keyed by directory, so every run would index all modules again.
	return []string{"GOMODCACHE=" + dir, "GODEBUG=goindex=0"}
}

// thirdParties returns the hosts and GitHub owners in the workspace's go.sum files, escaped as in the module cache.
func thirdParties(t *testing.T) map[string]bool {
	prefix := regexp.MustCompile(`(?m)^((?:github\.com/)?[^/\s]+)/`)
	upper := regexp.MustCompile(`[A-Z]`)
	found := map[string]bool{}
	for module := range strings.SplitSeq(repository.Run(t, root, "go", "list", "-m", "-f", "{{.Dir}}"), "\n") {
		sums, err := os.ReadFile(filepath.Join(module, "go.sum"))
		require.NoError(t, err)
		for _, match := range prefix.FindAllStringSubmatch(string(sums), -1) {
			found[strings.ToLower(upper.ReplaceAllString(match[1], "!$0"))] = true
		}
	}

	delete(found, path.Dir(library))
	return found
}

// removeReadOnly removes a tree that contains read-only directories. It does not follow symbolic links.
func removeReadOnly(t *testing.T, dir string) {
	err := filepath.WalkDir(dir, func(name string, entry fs.DirEntry, err error) error {
		if err != nil || !entry.IsDir() {
			return err
		}
		return os.Chmod(name, 0o700)
	})
	require.NoError(t, err)
	require.NoError(t, os.RemoveAll(dir))
}
