// Package sqlitefile creates the temporary SQLite databases of the packages testdb and routertest. It imports no driver,
// because two drivers that register the same name cannot be linked into one test.
package sqlitefile

import (
	"context"
	"database/sql"
	"errors"
	"net/url"
	"os"
	"path/filepath"
	"sync"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/migrate"
)

// Transactions take the write lock when they begin, and wait up to 5 seconds for it. WAL lets other connections read
// meanwhile. The database is temporary, so writes are not synced to disk.
const options = "?_txlock=immediate&_pragma=busy_timeout(5000)&_pragma=synchronous(OFF)&_pragma=journal_mode(WAL)"

// template holds the file of the first database, which later ones copy.
var template struct {
	sync.Mutex
	contents []byte
}

// Create writes a database with all tables of the library to dir, and returns its address. A driver named "sqlite" must
// be registered.
func Create(dir string) (dsn string, err error) {
	path := filepath.Join(dir, "test.db")
	escaped := url.URL{Path: filepath.ToSlash(path)}
	dsn = "file:" + escaped.EscapedPath() + options

	template.Lock()
	defer template.Unlock()

	if template.contents != nil {
		return dsn, os.WriteFile(path, template.contents, 0o600)
	}

	if err := createTables(dsn); err != nil {
		return "", err
	}

	template.contents, err = os.ReadFile(path)
	return dsn, err
}

func createTables(dsn string) (err error) {
	db, err := sql.Open("sqlite", dsn)
	if err != nil {
		return err
	}

	// Closing the last connection moves the write-ahead log into the file.
	defer func() { err = errors.Join(err, db.Close()) }()

	ctx := context.Background()
	if err := migrate.Up(ctx, db, dialect.SQLite); err != nil {
		return err
	}
	return migrate.Throttle(ctx, db, dialect.SQLite)
}
