package dialect_test

import (
	"maps"
	"testing"
	"testing/fstest"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
)

func TestQueriesAreNotSharedBetweenCallers(t *testing.T) {
	load := func(d dialect.Dialect) dialect.Queries {
		queries, err := d.Queries("inbox_dedup.sql")
		require.NoError(t, err)
		return queries
	}

	first := load(dialect.Postgres)
	want := maps.Clone(first)
	clear(first)
	require.NotEqual(t, want, load(dialect.Postgres.WithNames(dialect.Names{Inbox: "renamed"})))
	require.NotEqual(t, want, load(dialect.SQLite))
	require.Equal(t, want, load(dialect.Postgres))

	custom := dialect.Postgres
	files := fstest.MapFS{}
	custom.SQL = files

	for _, statement := range []string{"SELECT 1", "SELECT 2"} {
		files["inbox_dedup.sql"] = &fstest.MapFile{Data: []byte("-- name: probe\n" + statement)}
		require.Equal(t, dialect.Queries{"probe": statement}, load(custom))
	}
}
