//go:build extended

package upgrade

import (
	"database/sql"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	_ "github.com/go-sql-driver/mysql"
	_ "github.com/lib/pq"
	"github.com/stretchr/testify/require"
	_ "modernc.org/sqlite"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/schematest"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/uow/mysqluow"
)

// engines are named like the dumps in tests/compat/testdata.
var engines = []string{"sqlite", "postgres", "mariadb"}

type database struct {
	*sql.DB
	t       *testing.T
	dialect dialect.Dialect
	dsn     string
}

// newDatabase creates a database without tables.
func newDatabase(t *testing.T, engine string) *database {
	db := &database{t: t}

	var err error
	switch engine {
	case "sqlite":
		db.dialect = dialect.SQLite
		db.dsn = "file:" + filepath.Join(t.TempDir(), "inbox.db") + "?_txlock=immediate&_pragma=busy_timeout(60000)&_pragma=journal_mode(WAL)"
		db.DB, err = sql.Open("sqlite", db.dsn)
	case "postgres":
		db.dialect = dialect.Postgres
		db.dsn = servicetest.PostgresDSN(t)
		db.DB, err = sql.Open("postgres", db.dsn)
	case "mariadb":
		db.dialect = dialect.MySQL
		db.dsn = servicetest.MySQLDSN(t)
		db.DB, err = mysqluow.Open(db.dsn)
	}
	require.NoError(t, err)

	t.Cleanup(func() { require.NoError(t, db.Close()) })
	return db
}

func (db *database) exec(statement string) {
	db.t.Helper()
	_, err := db.Exec(statement)
	require.NoError(db.t, err, statement)
}

// interval returns the SQL for a duration. Only PostgreSQL does not store times as microseconds.
func (db *database) interval(d time.Duration) string {
	if db.dialect.Name == dialect.Postgres.Name {
		return fmt.Sprintf("interval '%d microseconds'", d.Microseconds())
	}
	return fmt.Sprint(d.Microseconds())
}

// column returns the sorted values of a query with one column.
func (db *database) column(query string) (values []string) {
	db.t.Helper()
	db.forEachRow(query, func(_ []string, row []sql.NullString) { values = append(values, row[0].String) })

	slices.Sort(values)
	return values
}

func (db *database) forEachRow(query string, fn func(columns []string, row []sql.NullString)) {
	db.t.Helper()
	rows, err := db.Query(query)
	require.NoError(db.t, err, query)
	defer rows.Close()

	columns, err := rows.Columns()
	require.NoError(db.t, err)
	row := make([]sql.NullString, len(columns))
	targets := make([]any, len(columns))
	for i := range row {
		targets[i] = &row[i]
	}

	for rows.Next() {
		require.NoError(db.t, rows.Scan(targets...))
		fn(columns, row)
	}
	require.NoError(db.t, rows.Err())
}

func (db *database) tables() []string {
	return db.column(map[string]string{
		dialect.SQLite.Name:   `SELECT name FROM sqlite_master WHERE type = 'table'`,
		dialect.Postgres.Name: `SELECT tablename FROM pg_tables WHERE schemaname = current_schema()`,
		dialect.MySQL.Name:    `SELECT table_name FROM information_schema.tables WHERE table_schema = database()`,
	}[db.dialect.Name])
}

// contents returns a line for each row of each table, apart from the history and the lock of the migrations.
func (db *database) contents() (lines []string) {
	const history = "inbox_schema_history"

	for _, table := range db.tables() {
		if table == history || table == "inbox_schema_lock" {
			continue
		}

		db.forEachRow("SELECT * FROM "+table, func(columns []string, row []sql.NullString) {
			line := table
			for i, value := range row {
				if value.Valid {
					line += fmt.Sprintf(" %s=%q", columns[i], value.String)
				}
			}
			if !strings.HasPrefix(line, `sqlite_sequence name="`+history) {
				lines = append(lines, line)
			}
		})
	}

	return lines
}

// schema returns a line for each column, constraint, index and function, and for the options of each table.
func (db *database) schema() []string { return schematest.Describe(db.t, db.DB, db.dialect) }

// assertSameLines compares two lists in any order, and shows only the lines that differ.
func assertSameLines(t *testing.T, want, got []string, what string) {
	t.Helper()

	surplus := map[string]int{}
	for _, line := range got {
		surplus[line]++
	}
	for _, line := range want {
		surplus[line]--
	}

	var differences []string
	for line, n := range surplus {
		switch {
		case n < 0:
			differences = append(differences, line+"  (missing)")
		case n > 0:
			differences = append(differences, line+"  (unexpected)")
		}
	}

	if len(differences) > 0 {
		slices.Sort(differences)
		t.Errorf("%s:\n%s", what, strings.Join(differences, "\n"))
	}
}
