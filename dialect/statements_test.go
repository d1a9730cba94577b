package dialect_test

import (
	"io/fs"
	"slices"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
)

var builtIn = []dialect.Dialect{dialect.Postgres, dialect.SQLite, dialect.MySQL}

// Every file of the built-in dialects loads.
func TestD4_BuiltInDialectsAreComplete(t *testing.T) {
	for _, d := range builtIn {
		files, err := fs.Glob(d.SQL, "*.sql")
		require.NoError(t, err)

		for _, file := range files {
			if file != "parts.sql" {
				_, err := d.Load(file)
				require.NoError(t, err)
			}
		}

		require.Empty(t, d.Unknown())
	}
}

// withFile returns a copy of d in which a file has another text, or is missing if text is empty.
func withFile(t *testing.T, d dialect.Dialect, file, text string) dialect.Dialect {
	names, err := fs.Glob(d.SQL, "*.sql")
	require.NoError(t, err)

	files := fstest.MapFS{}
	for _, name := range names {
		data, err := fs.ReadFile(d.SQL, name)
		require.NoError(t, err)
		files[name] = &fstest.MapFile{Data: data}
	}

	files[file] = &fstest.MapFile{Data: []byte(text)}
	if text == "" {
		delete(files, file)
	}

	d.SQL = files
	return d
}

func readFile(t *testing.T, d dialect.Dialect, file string) string {
	text, err := fs.ReadFile(d.SQL, file)
	require.NoError(t, err)
	return string(text)
}

func TestD4_CopyOfABuiltInDialectLoads(t *testing.T) {
	for _, d := range builtIn {
		copied := withFile(t, d, "notes.txt", "not SQL")

		queries, err := copied.Load("inbox_dedup.sql")
		require.NoError(t, err, d.Name)
		require.NotEmpty(t, queries["insert_inbox_row"])
		require.Empty(t, copied.Unknown())
	}
}

// No file of an incomplete dialect loads, so no store can start on it.
func TestD4_IncompleteDialectDoesNotLoad(t *testing.T) {
	for _, d := range builtIn {
		t.Run(d.Name+"/mistyped statement", func(t *testing.T) {
			text := strings.Replace(readFile(t, d, "inbox_retries.sql"), "-- name: mark_claimed_dead\n", "-- name: mark_claimed_ded\n", 1)
			changed := withFile(t, d, "inbox_retries.sql", text)

			_, err := changed.Load("outbox.sql")
			require.EqualError(t, err, "dialect "+d.Name+" is incomplete; port these statements of the built-in dialect "+d.Name+": inbox_retries.sql: mark_claimed_dead")
			require.Equal(t, []string{"inbox_retries.sql: mark_claimed_ded"}, changed.Unknown())
		})

		t.Run(d.Name+"/missing file", func(t *testing.T) {
			_, err := withFile(t, d, "inbox_retries.sql", "").Load("inbox_dedup.sql")
			require.ErrorContains(t, err, "inbox_retries.sql: upsert_retry")
		})
	}
}

// A statement that only one database needs is as necessary there as any other.
func TestD4_StatementOfOneDatabaseIsRequiredInItsCopies(t *testing.T) {
	text := strings.Replace(readFile(t, dialect.SQLite, "inbox_dedup.sql"), "-- name: mark_inbox_rows_processed\n", "-- name: other\n", 1)

	_, err := withFile(t, dialect.SQLite, "inbox_dedup.sql", text).Load("inbox_dedup.sql")
	require.ErrorContains(t, err, "inbox_dedup.sql: mark_inbox_rows_processed")
}

// statements maps "file: name" to the file, for each statement of d.
func statements(t *testing.T, d dialect.Dialect) map[string]string {
	files, err := fs.Glob(d.SQL, "*.sql")
	require.NoError(t, err)

	all := map[string]string{}
	for _, file := range files {
		queries, err := d.Queries(file)
		require.NoError(t, err)
		for name := range queries {
			all[file+": "+name] = file
		}
	}

	return all
}

// Each store loads its files into one map, where statements with the same name would collide.
func TestD4_NamesAreUniqueInAStore(t *testing.T) {
	for _, files := range []string{
		"inboxstore.sql database.sql",
		"outbox.sql outbox_operator.sql",
	} {
		for _, d := range builtIn {
			in := map[string]string{}
			for place, file := range statements(t, d) {
				name := strings.TrimPrefix(place, file+": ")
				if slices.Contains(strings.Fields(files), file) {
					require.Empty(t, in[name], "%s: %s stands in %s as well", d.Name, place, in[name])
					in[name] = file
				}
			}
		}
	}
}

// The zero Dialect never panics, and its error names the built-in dialects.
func TestD4_ZeroDialect(t *testing.T) {
	for _, r := range testutil.CallEveryMethod(t.Context(), dialect.Dialect{}) {
		require.Nil(t, r.Panicked, r.Method)
	}
	_, err := dialect.Dialect{}.Load("inbox_dedup.sql")
	require.ErrorContains(t, err, "use dialect.Postgres, dialect.SQLite or dialect.MySQL")
}
