package routertest

import (
	"slices"
	"strings"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// This file lists the application's tables, which a rehearsal compares.

// table is an ordinary or partitioned table of the application.
type table struct {
	schema, name string
	label        string // the name in findings; it has the schema only if a query needs it
	quoted       string // the qualified name as SQL
	columns      []column
}

type column struct {
	name   string
	asText string // an SQL expression for the value
	// volatile is set for a column of a time type, which an idempotent write can change. It is also set for a generated
	// column, which may derive from such a column.
	volatile bool
}

// catalogSQL has what differs between the databases' catalogs.
type catalogSQL struct {
	// listColumns returns a row for each column, sorted by table: the schema, the table, 1 if the table needs no schema
	// in a query, the column, and 1 if it is volatile. {schema} and {version} stand for the fields of [dialect.Names].
	listColumns string
	quote       string // encloses an identifier
	asText      string // converts {column} to a value that every driver can scan into a string
}

// catalogSQLOf has the SQL of each supported dialect, by name.
var catalogSQLOf = map[string]catalogSQL{
	// Partitions are read through their parent. A schema with another copy of the library's tables belongs to another
	// test, which may be running.
	dialect.Postgres.Name: {
		listColumns: `
			SELECT n.nspname::text, c.relname::text, coalesce(pg_table_is_visible(c.oid), false)::int,
				a.attname::text, (t.typcategory = 'D' OR a.attgenerated <> '')::int
			FROM pg_namespace n
			JOIN pg_class c ON c.relnamespace = n.oid
			JOIN pg_attribute a ON a.attrelid = c.oid
			JOIN pg_type t ON t.oid = a.atttypid
			WHERE c.relkind IN ('r', 'p') AND NOT c.relispartition AND a.attnum > 0 AND NOT a.attisdropped
				AND n.nspname !~ '^pg_' AND n.nspname <> 'information_schema'
				AND (n.nspname = ANY (current_schemas(false)) OR n.nspname = '{schema}'
					OR NOT EXISTS (SELECT FROM pg_class v WHERE v.relnamespace = n.oid AND v.relname = '{version}'))
			ORDER BY 1, 2, a.attnum`,
		quote:  `"`,
		asText: "{column}::text",
	},
	// The server's other databases belong to other tests. The subquery and the outer query each name the database, so
	// that MariaDB does not open the tables of all databases.
	dialect.MySQL.Name: {
		listColumns: `
			SELECT table_schema, table_name, 1, column_name,
				data_type IN ('date', 'time', 'datetime', 'timestamp') OR coalesce(generation_expression, '') <> ''
			FROM information_schema.columns
			WHERE table_schema = database() AND table_name IN (
				SELECT table_name FROM information_schema.tables
				WHERE table_schema = database() AND table_type IN ('BASE TABLE', 'SYSTEM VERSIONED'))
			ORDER BY CAST(table_name AS BINARY), ordinal_position`,
		quote:  "`",
		asText: "CAST({column} AS BINARY)",
	},
	// SQLite has no time type, so the declared type decides. A generated column is hidden.
	dialect.SQLite.Name: {
		listColumns: `
			SELECT t.schema, t.name, 1, c.name, c.type LIKE '%time%' OR c.type LIKE 'date' OR c.hidden <> 0
			FROM pragma_table_list t, pragma_table_xinfo(t.name, t.schema) c
			WHERE t.schema = 'main' AND t.type = 'table' AND t.name NOT GLOB 'sqlite_*'
			ORDER BY t.name, c.cid`,
		quote:  `"`,
		asText: "quote({column})",
	},
}

func (c catalogSQL) quoteName(name string) string {
	return c.quote + strings.ReplaceAll(name, c.quote, c.quote+c.quote) + c.quote
}

// libraryTables has the default names of the library's tables. A prefix would not identify them, because it can also
// match a table of the application.
var libraryTables = []string{
	"inbox_failures", "inbox_messages",
	"inbox_schema", "inbox_schema_activity", "inbox_schema_attempts", "inbox_schema_consumers", "inbox_schema_pauses", "inbox_schema_routers",
	"inbox_stored", "inbox_stored_numbers", "inbox_stored_overruns", "inbox_stored_rates", "inbox_stored_throttles",
	"outbox_messages", "outbox_messages_ids", "outbox_messages_numbers", "outbox_messages_recurring", "outbox_messages_schedules",
}

// migratorTables has the default names of the tables that package migrate creates for itself.
var migratorTables = []string{"inbox_schema_history", "inbox_schema_lock"}

// listTables returns the application's tables that are committed now.
func (h *Harness) listTables() (tables []table, err error) {
	d := h.Work.Dialect()
	catalog := catalogSQLOf[d.Name]

	// The dialect has validated both names as plain identifiers.
	names := d.Names()
	query := strings.NewReplacer("{schema}", names.Schema, "{version}", names.Version).Replace(catalog.listColumns)

	err = h.queryCommitted(query, func(rows uow.Rows) error {
		var t table
		var c column
		var visible, volatile int
		if err := rows.Scan(&t.schema, &t.name, &visible, &c.name, &volatile); err != nil {
			return err
		}

		t.quoted = catalog.quoteName(t.schema) + "." + catalog.quoteName(t.name)
		t.label = t.name
		if visible == 0 {
			t.label = t.schema + "." + t.name
		}
		if len(tables) == 0 || tables[len(tables)-1].quoted != t.quoted {
			tables = append(tables, t)
		}

		c.asText = strings.ReplaceAll(catalog.asText, "{column}", catalog.quoteName(c.name))
		c.volatile = volatile != 0
		last := &tables[len(tables)-1]
		last.columns = append(last.columns, c)
		return nil
	})
	if err != nil {
		return nil, err
	}

	own := libraryTablesWith(names)
	return slices.DeleteFunc(tables, func(t table) bool { return slices.Contains(own, t.name) }), nil
}

// libraryTablesWith returns the configured names of the library's tables, without their schema and quotes.
func libraryTablesWith(names dialect.Names) (configured []string) {
	names.Schema = ""
	for _, name := range slices.Concat(libraryTables, migratorTables) {
		configured = append(configured, strings.Trim(names.Rewrite(name), `"`))
	}
	return configured
}
