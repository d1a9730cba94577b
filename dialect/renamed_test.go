package dialect_test

import (
	"fmt"
	"io/fs"
	"os"
	"regexp"
	"testing"
	"testing/fstest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
)

// override replaces some files of a file system, and does not list those that it adds.
type override struct {
	files fstest.MapFS
	base  fs.FS
}

func (o override) Open(name string) (fs.File, error) {
	if _, isReplaced := o.files[name]; isReplaced {
		return o.files.Open(name)
	}
	return o.base.Open(name)
}

func overridden(d dialect.Dialect, file, text string) dialect.Dialect {
	d.SQL = &override{files: fstest.MapFS{file: {Data: []byte(text)}}, base: d.SQL}
	return d
}

func TestD4_FormerStatementIsRejected(t *testing.T) {
	const formerStatement = "-- name: %s\nSELECT 1;\n"

	cases := map[string]struct {
		dialect    dialect.Dialect
		file, name string
	}{
		"copy with a former file": {
			dialect: withFile(t, dialect.SQLite, "retry.sql", fmt.Sprintf(formerStatement, "postpone")),
			file:    "retry.sql",
			name:    "postpone",
		},
		"override of a former file": {
			dialect: overridden(dialect.Postgres, "dead.sql", fmt.Sprintf(formerStatement, "list_dead")),
			file:    "dead.sql",
			name:    "list_dead",
		},
		"former name beside the current statements": {
			dialect: overridden(dialect.SQLite, "outbox.sql", readFile(t, dialect.SQLite, "outbox.sql")+fmt.Sprintf(formerStatement, "append")),
			file:    "outbox.sql",
			name:    "append",
		},
	}

	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			want := fmt.Sprintf("%s: statement %q has been renamed, moved or deleted; see dialect/RENAMED.md", c.file, c.name)

			_, err := c.dialect.Load("planner.sql")
			require.ErrorContains(t, err, want)

			// Package migrate reads its file without Load.
			_, err = c.dialect.Queries(c.file)
			require.ErrorContains(t, err, want)
		})
	}
}

func TestD4_RenamedPageLeadsToCurrentStatements(t *testing.T) {
	current := map[string]bool{}
	for _, d := range builtIn {
		for place := range statements(t, d) {
			current[place] = true
		}
	}

	page, err := os.ReadFile("RENAMED.md")
	require.NoError(t, err)
	rows := regexp.MustCompile("(?m)^\\| `(.+?)` \\| `(.+?)` \\| `(.+?)` \\| `(.+?)` \\|$").FindAllStringSubmatch(string(page), -1)
	require.NotEmpty(t, rows)

	for _, row := range rows {
		assert.False(t, current[row[1]+": "+row[2]], "a built-in dialect has the former statement: %s", row[0])
		assert.True(t, current[row[3]+": "+row[4]], "no built-in dialect has the new statement: %s", row[0])
	}
}
