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

// The page's code blocks are exactly the files of tests/providers, without their imports. This test only compares
// text, so that it needs none of the providers' SDKs. The matrix compiles and runs the code.
func TestProvidersPageShowsTheTestedCode(t *testing.T) {
	paths, err := filepath.Glob(filepath.Join(root, "tests/providers/*.go"))
	require.NoError(t, err)

	var tested []string
	for _, path := range paths {
		if strings.HasSuffix(path, "_test.go") || filepath.Base(path) == "doc.go" {
			continue
		}

		source, err := os.ReadFile(path)
		require.NoError(t, err)
		_, code, found := strings.Cut(string(source), "\n)\n\n")
		require.True(t, found, "%s has no import block", path)
		tested = append(tested, "```go\n"+code+"```")
	}
	require.NotEmpty(t, tested)

	shown := codeBlock.FindAllString(manual(t)["webhook-providers.md"], -1)
	assert.ElementsMatch(t, tested, shown, "copy the changed file of tests/providers into docs/webhook-providers.md")
}
