package testutil

import (
	"database/sql"
	"errors"
	"os"
	"path/filepath"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"
)

// SQLiteTemplate is a SQLite database that is prepared once, and copied for each test.
// The test must import the driver "sqlite".
type SQLiteTemplate struct {
	Prepare func(*sql.DB) error

	// WAL puts the database in write-ahead mode. Set it if the tests' connections request that mode, because
	// connections that switch a file's mode at the same time can fail with SQLITE_BUSY.
	WAL bool

	once     sync.Once
	contents []byte
	err      error
}

// Copy returns the path of a new copy of the template. The file is removed when the test ends.
func (tmpl *SQLiteTemplate) Copy(t testing.TB) (path string) {
	t.Helper()

	path = filepath.Join(t.TempDir(), "test.db")

	// The first caller's file serves as the original.
	tmpl.once.Do(func() { tmpl.contents, tmpl.err = tmpl.create(path) })
	require.NoError(t, tmpl.err, "prepare the SQLite template")

	require.NoError(t, os.WriteFile(path, tmpl.contents, 0o600))
	return path
}

// create prepares a database at path, and returns the file's contents.
func (tmpl *SQLiteTemplate) create(path string) ([]byte, error) {
	dsn := "file:" + path + "?_pragma=synchronous(OFF)"
	if tmpl.WAL {
		dsn += "&_pragma=journal_mode(WAL)"
	}

	db, err := sql.Open("sqlite", dsn)
	if err != nil {
		return nil, err
	}

	// Closing the last connection moves the write-ahead log into the file.
	if err := errors.Join(tmpl.Prepare(db), db.Close()); err != nil {
		return nil, err
	}

	return os.ReadFile(path)
}
