//go:build extended

// Package indexes_test tests how the indexes of migration 5 are built and checked. It is not part of
// package migrate, because the library's module does not require the MySQL driver.
package indexes_test

import (
	"database/sql"
	"path/filepath"
	"testing"

	_ "github.com/go-sql-driver/mysql"
	_ "github.com/lib/pq"
	"github.com/stretchr/testify/require"
	_ "modernc.org/sqlite"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
)

func TestMain(m *testing.M) { servicetest.VerifyTestMain(m) }

type database struct {
	name    string
	dialect dialect.Dialect
	locate  func(t *testing.T) (driver, dsn string)
}

var everyDialect = []database{
	{"sqlite", dialect.SQLite, func(t *testing.T) (string, string) {
		return "sqlite", "file:" + filepath.Join(t.TempDir(), "test.db") + "?_txlock=immediate&_pragma=busy_timeout(5000)&_pragma=journal_mode(WAL)"
	}},
	{"pq", dialect.Postgres, func(t *testing.T) (string, string) { return "postgres", servicetest.PostgresDSN(t) }},
	{"mysql", dialect.MySQL, func(t *testing.T) (string, string) { return "mysql", servicetest.MySQLDSN(t) }},
}

func open(t *testing.T, driver, dsn string, pool int) *sql.DB {
	db, err := sql.Open(driver, dsn)
	require.NoError(t, err)
	db.SetMaxOpenConns(pool)
	t.Cleanup(func() { require.NoError(t, db.Close()) })
	return db
}

func read(t *testing.T, db *sql.DB, query string) (value string) {
	t.Helper()
	require.NoError(t, db.QueryRow(query).Scan(&value))
	return value
}

type execer interface {
	Exec(query string, args ...any) (sql.Result, error)
}

func execute(t *testing.T, db execer, statement string) {
	t.Helper()
	_, err := db.Exec(statement)
	require.NoError(t, err)
}

// waits reports whether an index build on PostgreSQL is waiting for a transaction.
func waits(t *testing.T, db *sql.DB) bool {
	return read(t, db, `SELECT count(*)::text FROM pg_stat_activity
		WHERE datname = current_database() AND query LIKE '%INDEX CONCURRENTLY%' AND wait_event_type = 'Lock'`) != "0"
}
