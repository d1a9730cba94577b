package dialect_test

import (
	"fmt"
	"io/fs"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// tables.go must list every statement that uses a table, because schema changes rely on those lists.
func TestD3_StatementsOfEachTable(t *testing.T) {
	var lists strings.Builder
	for _, table := range []struct{ name, rows string }{
		{"inbox_messages", "the inbox rows, called the ledger in statement names"},
		{"inbox_stored", "accepted, retrying and dead messages"},
		{"inbox_failures", "the number of failed deliveries of each message"},
	} {
		inserted, read := uses(t, table.name)
		fmt.Fprintf(&lists, "// %s: %s.\n//\n//\tinserted by\n%s//\tread or changed by\n%s//\n", table.name, table.rows, inserted, read)
	}

	text, err := os.ReadFile("tables.go")
	require.NoError(t, err)
	_, listed, _ := strings.Cut(string(text), "// inbox_messages: ")
	want := strings.TrimSuffix(lists.String(), "//\n")
	require.Equal(t, want, "// inbox_messages: "+listed, "put this at the end of dialect/tables.go:\n\n%s", want)
}

// uses returns the statements that insert into table and the other statements that refer to it, with
// one line per file.
func uses(t *testing.T, table string) (inserted, read string) {
	name := regexp.MustCompile("(INSERT INTO )?[\"`]" + table + "[\"`]")
	files, err := fs.Glob(builtIn[0].SQL, "*.sql")
	require.NoError(t, err)

	for _, file := range files {
		// dialects by statement
		inserts := map[string][]string{}
		reads := map[string][]string{}
		for _, d := range builtIn {
			queries, err := d.Queries(file)
			require.NoError(t, err)

			for statement, text := range queries {
				found := name.FindAllString(text, -1)
				if slices.ContainsFunc(found, isInsert) {
					inserts[statement] = append(inserts[statement], d.Name)
				}
				if slices.ContainsFunc(found, func(found string) bool { return !isInsert(found) }) {
					reads[statement] = append(reads[statement], d.Name)
				}
			}
		}

		inserted += line(file, inserts)
		read += line(file, reads)
	}

	return inserted, read
}

func isInsert(found string) bool { return strings.HasPrefix(found, "INSERT") }

func line(file string, dialects map[string][]string) string {
	var names []string
	for statement, of := range dialects {
		if len(of) < len(builtIn) {
			statement += " (" + strings.Join(of, ", ") + ")"
		}
		names = append(names, statement)
	}

	if names == nil {
		return ""
	}

	slices.Sort(names)
	return fmt.Sprintf("//\t\t%s: %s\n", file, strings.Join(names, ", "))
}
