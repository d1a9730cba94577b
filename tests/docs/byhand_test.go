//go:build extended

package docs

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// The page that explains the idea shows the statements that examples/byhand runs.
func TestHowItWorksShowsTheExamplesSQL(t *testing.T) {
	page := manual(t)["how-it-works.md"]
	program, err := os.ReadFile(filepath.Join(root, "examples/byhand/main.go"))
	require.NoError(t, err)

	shown := sqlStatementsIn(page, regexp.MustCompile("(?s)```sql\n(.*?)```"))
	executed := sqlStatementsIn(string(program), regexp.MustCompile("(?s)`(.*?)`"))
	require.NotEmpty(t, executed)

	// The program begins and commits through database/sql. The page omits the handler's own table.
	executed = append(executed, "BEGIN", "COMMIT")
	shown = append(shown, "CREATE TABLE charges (order_id TEXT NOT NULL)")

	assert.Subset(t, executed, shown, "the page has a statement that the example lacks")
	assert.Subset(t, shown, executed, "the example has a statement that the page lacks")
}

// The example's own test checks that it prints the lines after "Output:".
func TestHowItWorksShowsTheExamplesOutput(t *testing.T) {
	test, err := os.ReadFile(filepath.Join(root, "examples/byhand/main_test.go"))
	require.NoError(t, err)

	comment := regexp.MustCompile(`// Output:\n((?:\t// .*\n)+)`).FindStringSubmatch(string(test))
	require.NotNil(t, comment)
	output := strings.ReplaceAll(comment[1], "\t// ", "")

	assert.Contains(t, manual(t)["how-it-works.md"], "$ go run ./examples/byhand\n"+output+"```")
}

// sqlStatementsIn returns the statements in the first group of each match of block, without comments or line breaks.
func sqlStatementsIn(text string, block *regexp.Regexp) []string {
	comment := regexp.MustCompile(`--.*`)

	var statements []string
	for _, match := range block.FindAllStringSubmatch(text, -1) {
		for statement := range strings.SplitSeq(comment.ReplaceAllString(match[1], ""), ";") {
			if words := strings.Fields(statement); len(words) > 0 {
				statements = append(statements, strings.Join(words, " "))
			}
		}
	}

	return statements
}
