//go:build extended

// Package versiontwo_test tests migration 11, which converts the tables to schema version 2, and its reversal. It also
// tests the later migrations of that version.
package versiontwo_test

import (
	"database/sql"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	_ "github.com/go-sql-driver/mysql"
	_ "github.com/jackc/pgx/v5/stdlib"
	_ "github.com/lib/pq"
	"github.com/stretchr/testify/require"
	_ "modernc.org/sqlite"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/migrate"
)

func TestMain(m *testing.M) { servicetest.VerifyTestMain(m) }

// lastOfVersionOne is the last migration of schema version 1.
const lastOfVersionOne = 10

// database is an empty or migrated database of one test.
type database struct {
	*sql.DB
	t           *testing.T
	dialect     dialect.Dialect
	driver, dsn string
}

func connect(t *testing.T, d dialect.Dialect, driver, dsn string) *database {
	db, err := sql.Open(driver, dsn)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, db.Close()) })

	return &database{DB: db, t: t, dialect: d, driver: driver, dsn: dsn}
}

func newSQLite(t *testing.T) *database {
	dsn := "file:" + filepath.Join(t.TempDir(), "test.db") + "?_txlock=immediate&_pragma=busy_timeout(5000)&_pragma=journal_mode(WAL)"
	return connect(t, dialect.SQLite, "sqlite", dsn)
}

func newPostgres(t *testing.T) *database {
	return connect(t, dialect.Postgres, "pgx", servicetest.PostgresDSN(t))
}

func newMySQL(t *testing.T) *database {
	return connect(t, dialect.MySQL, "mysql", servicetest.MySQLDSN(t))
}

func onEachDatabase(t *testing.T, run func(t *testing.T, db *database)) {
	t.Run("sqlite", func(t *testing.T) { t.Parallel(); run(t, newSQLite(t)) })
	t.Run("postgres", func(t *testing.T) { t.Parallel(); run(t, newPostgres(t)) })
	t.Run("mysql", func(t *testing.T) { t.Parallel(); run(t, newMySQL(t)) })
}

func (db *database) up() error { return migrate.Up(db.t.Context(), db.DB, db.dialect) }
func (db *database) back() error {
	return migrate.BackTo(db.t.Context(), db.DB, db.dialect, lastOfVersionOne)
}

// exec runs statements with the configured table names, and commits each.
func (db *database) exec(statements ...string) {
	db.t.Helper()

	for _, statement := range statements {
		tx, err := db.Begin()
		require.NoError(db.t, err)

		_, err = tx.Exec(db.dialect.Rewrite(statement))
		require.NoError(db.t, err, statement)
		require.NoError(db.t, tx.Commit())
	}
}

// rows returns the result of a query as sorted lines, whose values are named and sorted by column. It omits the ignored
// columns.
func (db *database) rows(query string, ignored ...string) (lines []string) {
	db.t.Helper()

	tx, err := db.Begin()
	require.NoError(db.t, err)
	defer func() { _ = tx.Rollback() }()

	rows, err := tx.Query(db.dialect.Rewrite(query))
	require.NoError(db.t, err, query)
	defer rows.Close()

	columns, err := rows.Columns()
	require.NoError(db.t, err)

	for rows.Next() {
		values := make([]any, len(columns))
		for i := range values {
			values[i] = new(sql.NullString)
		}
		require.NoError(db.t, rows.Scan(values...))

		var fields []string
		for i, column := range columns {
			if value := values[i].(*sql.NullString); value.Valid && !slices.Contains(ignored, column) {
				fields = append(fields, column+"="+value.String)
			}
		}
		slices.Sort(fields)
		lines = append(lines, strings.Join(fields, " "))
	}
	require.NoError(db.t, rows.Err())

	slices.Sort(lines)
	return lines
}

func (db *database) requireVersion(version int) {
	db.t.Helper()
	require.Equal(db.t, []string{fmt.Sprint("version=", version)}, db.rows(`SELECT version FROM inbox_schema`))
}

// at returns the SQL for a time in seconds since the Unix epoch.
func (db *database) at(seconds int64) string {
	if db.dialect.Name == dialect.Postgres.Name {
		return fmt.Sprintf("to_timestamp(%d)", seconds)
	}
	return fmt.Sprint(seconds * 1_000_000)
}

// createVersionOne creates the tables of schema version 1, with a row for each fact that migration 11 converts.
func (db *database) createVersionOne() {
	db.t.Helper()
	require.NoError(db.t, db.up())
	require.NoError(db.t, db.back())

	times := strings.NewReplacer("{0}", db.at(0), "{1}", db.at(1000), "{2}", db.at(2000), "{3}", db.at(3000))
	for _, statement := range []string{
		`INSERT INTO inbox_stored (seq, consumer, topic, message_id, payload, metadata, due_at, state, finished_at) VALUES
			(1, 'c', 't', 'processed', 'x', '{}', {1}, 'processed', {2}),
			(2, 'c', 't', 'canceled', 'x', '{}', {1}, 'processed', {2}),
			(3, 'c', 't', 'erased', '', '{}', {1}, 'processed', {2}),
			(4, 'c', 't', 'canceled and stripped', '', '{}', {1}, 'processed', {0}),
			(5, 'c', 't', 'erased and stripped', '', '{}', {1}, 'processed', {0}),
			(6, 'c', 't', 'expired', 'x', '{}', {1}, 'accepted', NULL)`,
		`INSERT INTO inbox_stored_marks VALUES (2, {2}, NULL), (3, NULL, {3}), (4, {2}, NULL), (5, NULL, {3})`,
		`INSERT INTO inbox_stored_expiries VALUES (6, 2, {2}, {3})`,
		`INSERT INTO outbox_messages (seq, topic, message_id, payload, metadata, due_at, state, attempt, rejections, finished_at) VALUES
			(1, 't', 'forwarded', 'x', '{}', {1}, 'forwarded', 1, 0, {2}),
			(2, 't', 'canceled', 'x', '{}', {1}, 'forwarded', 0, 0, {2}),
			(3, 't', 'erased', '', '{}', {1}, 'forwarded', 1, 0, {2}),
			(4, 't', 'rejected', 'x', '{}', {1}, 'pending', 3, 3, NULL),
			(5, 't', 'failing', 'x', '{}', {1}, 'pending', 4, 0, NULL)`,
		`INSERT INTO outbox_messages_marks VALUES (2, {2}, NULL), (3, NULL, {3})`,
		`INSERT INTO outbox_messages_unclassified VALUES (4, 2)`,
		`INSERT INTO outbox_messages_errors VALUES (5, 4, 'no broker', {2}, {3})`,
		`INSERT INTO inbox_schema_pauses VALUES ('inbox', 'timed', {1}, 'ann', 'why'), ('inbox', 'endless', {1}, 'ann', 'why')`,
		`INSERT INTO inbox_schema_pause_ends VALUES ('inbox', 'timed', {1}, {3})`,
		`INSERT INTO inbox_schema_routers VALUES ('stopped', 'billing', 'host', 'v', '[]', 0, {1})`,
		`INSERT INTO inbox_schema_reports VALUES ('stopped', TRUE, FALSE, '["c"]')`,
	} {
		db.exec(times.Replace(statement))
	}
}

// contents returns the rows of the tables that migration 11 changes, by table. It omits must_run, which migration 12 adds.
func (db *database) contents() map[string][]string {
	db.t.Helper()

	tables := []string{"inbox_schema", "inbox_stored", "outbox_messages", "inbox_schema_pauses", "inbox_schema_routers"}
	if slices.Contains(db.rows(`SELECT version FROM inbox_schema`), "version=1") {
		tables = append(tables, "inbox_stored_marks", "inbox_stored_expiries", "outbox_messages_marks",
			"outbox_messages_unclassified", "outbox_messages_errors", "inbox_schema_pause_ends", "inbox_schema_reports")
	}

	contents := map[string][]string{}
	for _, table := range tables {
		// The comment keeps pgx from reusing a statement that it has prepared for the other version's columns.
		contents[table] = db.rows(fmt.Sprintf(`SELECT * FROM %s /* one of %d */`, table, len(tables)), "must_run")
	}
	return contents
}
