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

// Every code block of a recipe is an excerpt of a test file, so the tests run the code that users copy.
func TestRecipesShowTheTestedCode(t *testing.T) {
	pages := manual(t)
	flat := func(text string) string { return strings.Join(strings.Fields(text), " ") }
	for _, recipe := range []struct{ page, heading, file string }{
		{"scheduling-recipes.md", "Debouncing", "postgres/debounce_recipe_test.go"},
		{"scheduling-recipes.md", "Schedules that users create", "postgres/user_schedules_recipe_test.go"},
		{"adoption-recipes.md", "A library that owns the router", "postgres/library_router_recipe_test.go"},
	} {
		source, err := os.ReadFile(filepath.Join(root, "tests/e2e", recipe.file))
		require.NoError(t, err)
		_, section, _ := strings.Cut(pages[recipe.page], "# "+recipe.heading+"\n")
		section, _, _ = strings.Cut(section, "\n#")

		blocks := codeBlock.FindAllString(section, -1)
		require.NotEmpty(t, blocks, recipe.heading)

		for _, block := range blocks {
			_, code, _ := strings.Cut(strings.Trim(block, "`"), "\n")
			for excerpt := range strings.SplitSeq(code, ";\n") { // a test can run SQL statements separately
				found := strings.Contains(flat(string(source)), flat(excerpt))
				assert.True(t, found, "%s lacks this code of %s:\n%s", recipe.file, recipe.page, excerpt)
			}
		}
	}
}
