//go:build release

package release

import (
	"os"
	"path/filepath"
	"testing"
	"testing/fstest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/tests/internal/repository"
)

func TestSnapshotDependsOnlyOnTheWorkingTree(t *testing.T) {
	outer := t.TempDir()
	require.NoError(t, os.CopyFS(outer, fstest.MapFS{
		".gitignore":         {Data: []byte("*\n")},
		"git/config":         {Data: []byte("[commit]\ngpgsign = true\n[gpg]\nprogram = false\n")},
		"git/ignore":         {Data: []byte("*.go\n")},
		"archive/.gitignore": {Data: []byte("*.db\n")},
		"archive/inbox.db":   {},
		"archive/main.go":    {},
	}))
	root := filepath.Join(outer, "archive")
	head := func(remote string) string { return repository.Run(t, remote, "git", "rev-parse", "main") }
	plain := repository.New(t, root)
	assert.Equal(t, ".gitignore\nmain.go", repository.Run(t, plain, "git", "ls-tree", "-r", "--name-only", "main"))

	repository.Run(t, outer, "git", "init", "--quiet")
	index := filepath.Join(outer, ".git", "index")
	t.Setenv("XDG_CONFIG_HOME", outer)
	t.Setenv("GIT_INDEX_FILE", index) // as in a git hook
	assert.Equal(t, head(plain), head(repository.New(t, root)), "inside another repository")
	assert.NoFileExists(t, index)

	repository.Run(t, root, "git", "init", "--quiet")
	assert.Equal(t, head(plain), head(repository.New(t, root)), "with uncommitted files")
}
