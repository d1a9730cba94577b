// Package schematest describes a database's schema, so that tests can compare two.
package schematest

import (
	"database/sql"
	"fmt"
	"io/fs"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
)

// Replaying returns a copy of d with which migrate.Up runs every migration, even in a new database.
func Replaying(d dialect.Dialect) dialect.Dialect {
	type customMigrations struct{ fs.FS }

	d.Migrations = customMigrations{d.Migrations}
	return d
}

// History returns the schema version, followed by the migration history in the order of its rows.
func History(t testing.TB, db *sql.DB, d dialect.Dialect) []string {
	t.Helper()

	version := column(t, db, d.Rewrite(`SELECT version FROM inbox_schema`))
	applied := column(t, db, d.Rewrite(`SELECT version_id FROM inbox_schema_history WHERE is_applied ORDER BY id`))
	return append(version, applied...)
}

// Describe returns the definitions of all tables, columns, constraints, indexes and functions in the connection's schema.
//
// A table's indexes are in the order of their creation, by which a query planner can break ties.
func Describe(t testing.TB, db *sql.DB, d dialect.Dialect) []string {
	t.Helper()

	switch d.Name {
	case dialect.Postgres.Name:
		return column(t, db, postgresSchema)
	case dialect.MySQL.Name:
		return describeMySQL(t, db)
	default:
		return describeSQLite(t, db)
	}
}

// The position of a column is its rank, because a dropped column keeps its number.
const postgresSchema = `
	WITH relations AS (SELECT oid, relname, relkind, relreplident, reloptions FROM pg_class WHERE relnamespace = current_schema()::regnamespace),
	definitions (line, indexed_table, index_oid) AS (
		SELECT concat_ws(' ', relname, relkind, relreplident, reloptions), NULL::name, NULL::oid FROM relations
		UNION ALL
		SELECT concat_ws(' ', relname, rank() OVER (PARTITION BY relname ORDER BY attnum), attname, format_type(atttypid, atttypmod),
			attcollation, attnotnull, attidentity, attstorage, attoptions, pg_get_expr(adbin, adrelid)), NULL, NULL
		FROM relations JOIN pg_attribute ON attrelid = relations.oid LEFT JOIN pg_attrdef ON (adrelid, adnum) = (attrelid, attnum)
		WHERE relkind = 'r' AND attnum > 0 AND NOT attisdropped
		UNION ALL
		SELECT concat_ws(' ', relname, conname, pg_get_constraintdef(c.oid)), NULL, NULL
		FROM relations JOIN pg_constraint AS c ON conrelid = relations.oid WHERE contype <> 'n'
		UNION ALL
		SELECT pg_get_indexdef(indexrelid), relname, indexrelid FROM relations JOIN pg_index ON indrelid = relations.oid
		UNION ALL
		SELECT concat_ws(' ', pg_get_functiondef(oid), proacl), NULL, NULL FROM pg_proc WHERE pronamespace = current_schema()::regnamespace)
	SELECT line FROM definitions ORDER BY indexed_table, index_oid, line`

// mysqlNoise matches a table's next ID, and the names of character sets that MySQL can add or change when ALTER TABLE
// rewrites a definition: that of an ASCII literal, and that which a column's collation implies.
var mysqlNoise = regexp.MustCompile(` AUTO_INCREMENT=\d+|\b_(ascii|utf8mb4)\b| CHARACTER SET utf8mb4`)

func describeMySQL(t testing.TB, db *sql.DB) (lines []string) {
	t.Helper()

	for _, table := range column(t, db, `SELECT table_name FROM information_schema.tables WHERE table_schema = DATABASE() ORDER BY 1`) {
		var name, definition string
		require.NoError(t, db.QueryRowContext(t.Context(), "SHOW CREATE TABLE `"+table+"`").Scan(&name, &definition))

		for i, line := range strings.Split(mysqlNoise.ReplaceAllString(definition, ""), "\n") {
			line = strings.Trim(line, " ,")
			if isColumn := strings.HasPrefix(line, "`"); isColumn {
				line = fmt.Sprint(i, " ", line)
			}
			lines = append(lines, table+" "+line)
		}
	}

	return lines
}

// sqliteLayout matches the comments, spaces and quotes of a definition. SQLite stores it as it was written.
var sqliteLayout = regexp.MustCompile(`--.*|[\s"]`)

func describeSQLite(t testing.TB, db *sql.DB) (lines []string) {
	t.Helper()

	for _, definition := range column(t, db, `SELECT sql FROM sqlite_master WHERE sql IS NOT NULL ORDER BY tbl_name, rowid`) {
		lines = append(lines, sqliteLayout.ReplaceAllString(definition, ""))
	}
	return lines
}

// column returns the values of a query with one column.
func column(t testing.TB, db *sql.DB, query string) (values []string) {
	t.Helper()

	rows, err := db.QueryContext(t.Context(), query)
	require.NoError(t, err)
	defer func() { _ = rows.Close() }()

	for rows.Next() {
		var value string
		require.NoError(t, rows.Scan(&value))
		values = append(values, value)
	}

	require.NoError(t, rows.Err())
	return values
}
