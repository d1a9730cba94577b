//go:build extended

package docs

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// transportSetups returns the code after the imports of each setup in tests/e2e/brokers, by path.
func transportSetups(t *testing.T) map[string]string {
	paths, err := filepath.Glob(filepath.Join(root, "tests/e2e/brokers/setup_*_test.go"))
	require.NoError(t, err)
	require.GreaterOrEqual(t, len(paths), 6)

	setups := map[string]string{}
	for _, path := range paths {
		source, err := os.ReadFile(path)
		require.NoError(t, err)
		_, code, found := strings.Cut(string(source), "\n)\n\n")
		require.True(t, found, "%s has no import block", path)
		setups[path] = code
	}

	return setups
}

func TestTransportsPageShowsTheTestedSetups(t *testing.T) {
	page, err := os.ReadFile(filepath.Join(root, "docs/transports.md"))
	require.NoError(t, err)
	for path, code := range transportSetups(t) {
		shown := strings.Contains(string(page), "```go\n"+code+"```\n")
		linked := strings.Contains(string(page), "](../tests/e2e/brokers/"+filepath.Base(path)+")")
		assert.True(t, shown || linked, "docs/transports.md must link to %s, or show the code after its imports", path)
	}
}
