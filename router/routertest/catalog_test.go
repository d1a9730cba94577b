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
	dropTable := regexp.MustCompile(`DROP TABLE [^;]+`)
	tableName := regexp.MustCompile(`(?:in|out)box_\w+`)
	dialects := os.DirFS("../../dialect")

	var created, dropped []string
	err := fs.WalkDir(dialects, ".", func(path string, _ fs.DirEntry, err error) error {
		if err != nil || !strings.HasSuffix(path, ".sql") {
			return err
		}

		text, err := fs.ReadFile(dialects, path)
		if err != nil {
			return err
		}

		up, _, _ := strings.Cut(string(text), "-- +goose Down")
		for _, match := range createTable.FindAllStringSubmatch(up, -1) {
			created = append(created, match[1])
		}
		for _, statement := range dropTable.FindAllString(up, -1) {
			dropped = append(dropped, tableName.FindAllString(statement, -1)...)
		}
		return nil
	})
	require.NoError(t, err)

	created = slices.DeleteFunc(created, func(table string) bool { return slices.Contains(dropped, table) })
	slices.Sort(created)
	require.ElementsMatch(t, slices.Compact(created), libraryTables)
}
