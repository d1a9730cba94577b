package migrate

import (
	"context"
	"io/fs"
	"regexp"
	"slices"
	"strings"

	"github.com/pressly/goose/v3"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/catalog"
)

// This file reads from the migration files which tables and indexes each one creates, and looks for them in the
// database. repair.go uses that to tell which migrations are applied when the history is lost.

// migrationContents is what a migration creates. Its names are the configured ones, unquoted and unqualified.
type migrationContents struct {
	version int64
	tables  []string
	indexes []tableIndex
	columns map[string][]string // by table
	// newColumns are the columns that the migration adds to the tables of earlier migrations, if nothing else shows it.
	newColumns []tableColumn
	// hasOtherStatements is true if the migration also does something that the catalog does not show, such as an UPDATE.
	hasOtherStatements bool
}

type tableIndex struct{ table, name string }

type tableColumn struct{ table, name string }

var (
	sqlComment     = regexp.MustCompile(`--.*`)
	tableStatement = regexp.MustCompile(`^CREATE TABLE (?:IF NOT EXISTS )?(\w+)`)
	indexStatement = regexp.MustCompile(`^CREATE (?:UNIQUE )?INDEX (?:IF NOT EXISTS )?(\w+)\s+ON\s+(\w+)`)

	// inlineIndex matches an index that MySQL defines inside CREATE TABLE.
	inlineIndex = regexp.MustCompile(`(?m)^\s+(?:UNIQUE )?KEY (\w+)`)

	// columnDefinition matches a column inside CREATE TABLE. The keywords that begin the other lines are upper case.
	columnDefinition = regexp.MustCompile(`(?m)^    ([a-z_]+) `)
)

// readMigrations returns the contents of the dialect's migrations, oldest first.
func readMigrations(d dialect.Dialect) (migrations []migrationContents, err error) {
	files, err := fs.Glob(d.Migrations, "*.sql")
	if err != nil {
		return nil, err
	}

	for _, file := range files {
		version, err := goose.NumericComponent(file)
		if err != nil {
			continue // a file whose name has no number is not a migration
		}

		m := migrationContents{version: version, columns: map[string][]string{}}

		// The history lists an index migration whether or not its indexes are built, so it has no contents to look for.
		// The conversion is recognized by its columns; see [findConversion].
		if indexMigrationFiles[version] != file && file != conversionFile {
			text, err := fs.ReadFile(d.Migrations, file)
			if err != nil {
				return nil, err
			}
			m.addStatements(string(text), d.Names())
		}

		// Its table shows that its other statements have run. They share a transaction, or on MySQL precede the table.
		if file == digestsFile {
			m.hasOtherStatements = false
		}

		// These only add columns. MySQL's files build that statement from a string, which addStatements cannot read.
		switch file {
		case successesFile:
			m.newColumns = []tableColumn{{table: d.Names().Failures, name: "had_success"}}
			m.hasOtherStatements = false
		case hookRecordsFile:
			m.newColumns = []tableColumn{{table: d.Names().Inbox, name: "had_success"}, {table: d.Names().Inbox, name: "hook_skipped"}}
			m.hasOtherStatements = false
		case detailsFile:
			m.newColumns = []tableColumn{{table: d.Names().Version + "_consumers", name: "details"}}
			m.hasOtherStatements = false
		}

		migrations = append(migrations, m)
	}

	return migrations, nil
}

// addStatements adds the tables and indexes that the Up section of a migration file creates.
func (m *migrationContents) addStatements(file string, names dialect.Names) {
	names.Schema = ""
	configured := func(defaultName string) string { return strings.Trim(names.Rewrite(defaultName), `"`) }

	up, _, _ := strings.Cut(file, "-- +goose Down")
	for statement := range strings.SplitSeq(sqlComment.ReplaceAllString(up, ""), ";") {
		statement = strings.TrimSpace(statement)
		table := tableStatement.FindStringSubmatch(statement)
		index := indexStatement.FindStringSubmatch(statement)

		switch {
		case table != nil:
			name := configured(table[1])
			m.tables = append(m.tables, name)
			for _, column := range columnDefinition.FindAllStringSubmatch(statement, -1) {
				m.columns[name] = append(m.columns[name], column[1])
			}
			for _, key := range inlineIndex.FindAllStringSubmatch(statement, -1) {
				m.indexes = append(m.indexes, tableIndex{table: name, name: configured(key[1])})
			}
		case index != nil:
			m.indexes = append(m.indexes, tableIndex{table: configured(index[2]), name: configured(index[1])})
		case statement == "", statement == "SELECT 1": // the latter fills a migration that only changes another database
		default:
			m.hasOtherStatements = true
		}
	}
}

// firstMissing describes the first of the migration's tables, new columns and indexes that the database lacks. It
// returns "" if all of them exist.
func (m *migrationContents) firstMissing(ctx context.Context, s querier, d dialect.Dialect) (string, error) {
	missing, err := m.firstMissingTable(ctx, s, d)
	if err != nil {
		return "", err
	}
	if missing != "" {
		return missing, nil
	}

	for _, column := range m.newColumns {
		exists, err := catalog.HasColumn(ctx, s, d, column.table, column.name)
		if err != nil {
			return "", err
		}
		if !exists {
			return "the column " + column.table + "." + column.name, nil
		}
	}

	return m.firstMissingIndex(ctx, s, d)
}

func (m *migrationContents) firstMissingTable(ctx context.Context, s querier, d dialect.Dialect) (string, error) {
	for _, table := range m.tables {
		_, exists, err := catalog.LocateTable(ctx, s, d, table)
		if err != nil {
			return "", err
		}
		if !exists {
			return "the table " + table, nil
		}
	}

	return "", nil
}

// firstMissingIndex requires that the migration's tables exist.
func (m *migrationContents) firstMissingIndex(ctx context.Context, s querier, d dialect.Dialect) (string, error) {
	for _, index := range m.indexes {
		exists, err := catalog.HasIndex(ctx, s, d, index.table, index.name)
		if err != nil {
			return "", err
		}
		if !exists {
			return "a valid index " + index.name, nil
		}
	}

	return "", nil
}

// addedColumns returns the columns that migration 11 adds, by table. It also renames receipt to lease_token.
func addedColumns(n dialect.Names) map[string][]string {
	return map[string][]string{
		n.Stored:               {"erased_at", "stripped", "expired_leases", "first_expired_at", "last_expired_at"},
		n.Outbox:               {"erased_at", "unclassified", "outage_error", "outage_since", "outage_seen_at"},
		n.Version + "_pauses":  {"ends_at"},
		n.Version + "_routers": {"forwards", "standalone", "timeouts"},
	}
}

// findConversion returns the tables that migration 11 has converted, and the schema version that they show.
func findConversion(ctx context.Context, s querier, d dialect.Dialect) (converted []string, schemaVersion int, err error) {
	added := addedColumns(d.Names())
	for table, columns := range added {
		found, err := catalog.HasColumn(ctx, s, d, table, columns[0])
		if err != nil {
			return nil, 0, err
		}
		if found {
			converted = append(converted, table)
		}
	}

	if len(converted) == 0 {
		return nil, firstSchemaVersion, nil
	}

	// Only on MySQL can the migration stop halfway. It drops the side tables last, and its reversal creates them first.
	if isBuiltInMySQL(d) {
		for _, table := range catalog.SideTables(d) {
			_, exists, err := catalog.LocateTable(ctx, s, d, table)
			if err != nil {
				return nil, 0, err
			}
			if exists {
				return converted, interruptedVersion, nil
			}
		}
	}

	return converted, secondSchemaVersion, nil
}

// convert changes the contents of an earlier migration to what remains of them once migration 11 has converted the
// given tables.
func (m *migrationContents) convert(d dialect.Dialect, converted []string) {
	n := d.Names()

	m.tables = slices.DeleteFunc(m.tables, func(table string) bool { return slices.Contains(catalog.SideTables(d), table) })
	if d.Name == dialect.Postgres.Name {
		m.indexes = slices.DeleteFunc(m.indexes, func(index tableIndex) bool { return index.name == n.Inbox+"_age" })
	}

	addedIndexes := map[string]string{n.Stored: n.Stored + "_lapsed", n.Outbox: n.Outbox + "_outage"}
	for _, table := range converted {
		if !slices.Contains(m.tables, table) {
			continue
		}

		m.columns[table] = append(m.columns[table], addedColumns(n)[table]...)
		if i := slices.Index(m.columns[table], "receipt"); i >= 0 {
			m.columns[table][i] = "lease_token"
		}

		if index, ok := addedIndexes[table]; ok {
			m.indexes = append(m.indexes, tableIndex{table: table, name: index})
		}
	}
}
