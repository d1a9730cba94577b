package inboxstore_test

import (
	"io/fs"
	"testing"
	"testing/fstest"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/testdb"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// Each component loads its own file, so the store must collect their errors.
func TestD4_InvalidSQLFileOfAnyComponentFailsValidate(t *testing.T) {
	db := testdb.New(t).DB
	inboxFiles, err := fs.Glob(dialect.SQLite.SQL, "inbox*.sql")
	require.NoError(t, err)
	require.NotEmpty(t, inboxFiles)

	for _, file := range inboxFiles {
		d := dialect.SQLite
		d.SQL = withAppended(t, d.SQL, file, "\n-- name: invalid\nSELECT {nowhere};\n")

		store := inboxstore.New(uow.New(uow.SQL(db), d))

		require.ErrorContains(t, store.Validate(), file+`: statement "invalid" refers to undefined part`)
	}
}

// withAppended returns a copy of the SQL files in tree, with text at the end of one of them.
func withAppended(t *testing.T, tree fs.FS, file, text string) fs.FS {
	names, err := fs.Glob(tree, "*.sql")
	require.NoError(t, err)

	files := fstest.MapFS{}
	for _, name := range names {
		data, err := fs.ReadFile(tree, name)
		require.NoError(t, err)
		files[name] = &fstest.MapFile{Data: data}
	}

	files[file].Data = append(files[file].Data, text...)
	return files
}
