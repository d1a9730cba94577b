package routertest

import (
	"io/fs"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// A rehearsal would report the library's own writes to a table that the list lacks.
func TestLibraryTablesListsEveryTableOfTheMigrations(t *testing.T) {
	createTable := regexp.MustCompile(`CREATE TABLE (?:IF NOT EXISTS )?((?:in|out)box_\w+)`)
	dialects := os.DirFS("../../dialect")

	var created []string
	err := fs.WalkDir(dialects, ".", func(path string, _ fs.DirEntry, err error) error {
		if err != nil || !strings.HasSuffix(path, ".sql") {
			return err
		}

		text, err := fs.ReadFile(dialects, path)
		if err != nil {
			return err
		}

		for _, match := range createTable.FindAllSubmatch(text, -1) {
			created = append(created, string(match[1]))
		}
		return nil
	})
	require.NoError(t, err)

	slices.Sort(created)
	require.ElementsMatch(t, slices.Compact(created), libraryTables)
}
