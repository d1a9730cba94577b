package dialect_test

import (
	"io/fs"
	"testing"
	"testing/fstest"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
)

func TestD4_PurgeStatementsReplaceOnlyBuiltInOnes(t *testing.T) {
	d := dialect.Postgres
	files := fstest.MapFS{}
	for _, name := range []string{"parts.sql", "planner.sql", "purge.sql"} {
		text, err := fs.ReadFile(d.SQL, name)
		require.NoError(t, err)
		files[name] = &fstest.MapFile{Data: text}
	}
	d.SQL = files
	const others = "-- name: add\nSELECT 1;\n-- name: read\nSELECT 1;\n"
	load := func(file string) dialect.Queries {
		queries, err := d.Load(file)
		require.NoError(t, err)
		return queries
	}

	files["activity.sql"] = &fstest.MapFile{Data: []byte(others + "-- name: purge\nSELECT archive();")}
	require.NotContains(t, load("purge.sql"), "delete_counts", "the custom statement takes precedence")
	require.Contains(t, load("purge.sql"), "delete_attempts")

	files["activity.sql"] = &fstest.MapFile{Data: []byte(others)}
	require.NotContains(t, load("activity.sql"), "purge")
	require.Contains(t, load("purge.sql"), "delete_counts")

	delete(files, "purge.sql")
	_, err := d.Load("activity.sql")
	require.ErrorContains(t, err, "statements missing: purge")
}
