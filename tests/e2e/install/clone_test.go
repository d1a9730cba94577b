//go:build release

package install

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// installFromClone runs the commands of the README and of docs/getting-started.md as they are printed.
func installFromClone(t *testing.T, remote string) {
	parent := t.TempDir()
	shop := filepath.Join(parent, "shop")
	// The module's URL points to an empty directory, so any download of the library fails.
	// The CLI needs the clone's go.work.
	env := append(environ(t, t.TempDir()), "GOWORK=", "GOBIN="+shop)
	s := service{source{env: env}, t, parent}
	s.run("git", "clone", remote, "watermill-inbox")
	s.run("sh", "-ec", shellBlock(t, "docs/getting-started.md", "go mod init"))

	s.dir = shop
	s.run("sh", "-ec", shellBlock(t, "README.md", "go install"))
	t.Run("QuickstartRuns", func(t *testing.T) { service{s.source, t, shop}.runQuickstart() })

	const example = "/router/kafka"
	replace := shellBlock(t, "README.md", example)
	imports := "package main\n"
	for _, module := range adapters {
		s.run("sh", "-ec", strings.ReplaceAll(replace, example, strings.TrimPrefix(module, library)))
		imports += `import _ "` + module + "\"\n"
	}
	s.write("adapters.go", imports)
	s.run("go", "mod", "tidy")
	assert.Subset(t, strings.Fields(s.run("go", "list", "-deps", ".")), adapters)
}

// shellBlock returns the only sh code block of a page that contains part.
func shellBlock(t *testing.T, page, part string) string {
	t.Helper()

	text, err := os.ReadFile(filepath.Join(root, page))
	require.NoError(t, err)

	var found []string
	for _, m := range regexp.MustCompile("(?s)```sh\n(.*?)```").FindAllStringSubmatch(string(text), -1) {
		if strings.Contains(m[1], part) {
			found = append(found, m[1])
		}
	}

	require.Len(t, found, 1, "sh blocks of %s that contain %q", page, part)
	return found[0]
}
