//go:build extended

package docs

import (
	"io/fs"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
)

func TestSecurityPageNamesEveryTable(t *testing.T) {
	page := manual(t)["security.md"]
	words := func(heading string) []string {
		_, text, found := strings.Cut(page, "\n## "+heading+"\n")
		require.True(t, found, "docs/security.md has no heading %q", heading)
		text, _, _ = strings.Cut(text, "\n## ")
		return regexp.MustCompile(`\w+`).FindAllString(text, -1)
	}

	described := words("Tables")
	granted := words("Privileges")

	creation := regexp.MustCompile(`(?im)^CREATE TABLE (?:IF NOT EXISTS )?(\w+)`)
	removal := regexp.MustCompile(`(?im)^\s*DROP TABLE ([^;]+)`)
	for _, d := range []dialect.Dialect{dialect.Postgres, dialect.MySQL, dialect.SQLite} {
		files, err := fs.Glob(d.Migrations, "*.sql")
		require.NoError(t, err)

		var tables []string
		for _, file := range append(files, "optional/throttle.sql") {
			script, err := fs.ReadFile(d.Migrations, file)
			require.NoError(t, err)

			up, _, _ := strings.Cut(string(script), "-- +goose Down")
			for _, m := range creation.FindAllStringSubmatch(up, -1) {
				tables = append(tables, m[1])
			}
			for _, m := range removal.FindAllStringSubmatch(up, -1) {
				dropped := regexp.MustCompile(`\w+`).FindAllString(m[1], -1)
				tables = slices.DeleteFunc(tables, func(table string) bool {
					return slices.Contains(dropped, table) || slices.Contains(dropped, table+"_old") // SQLite renames it first
				})
			}
		}

		require.Greater(t, len(tables), 10, d.Name)
		for _, table := range tables {
			assert.Contains(t, described, table, "%s: describe the table in docs/security.md", d.Name)
			assert.Contains(t, granted, table, "%s: grant privileges on the table in docs/security.md", d.Name)
		}

		// Package migrate creates these tables itself, and services do not use them.
		assert.Subset(t, described, []string{d.Names().Version + "_history", d.Names().Version + "_lock"})
	}
}
