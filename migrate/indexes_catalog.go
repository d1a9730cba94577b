package migrate

import (
	"context"
	"fmt"
	"io/fs"
	"regexp"
	"strings"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/db/sqlrows"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/catalog"
)

// This file finds out which indexes must be built or dropped. It reads the wanted indexes from the
// migration files, and the dialect's indexes.sql compares them with the system catalog.

// indexStep describes one step toward building a missing index: a statement that creates the index, or
// that drops an invalid index left by an interrupted build.
type indexStep struct {
	builtByOtherSession bool
	// tableLocked is true if another session holds the kind of table lock that an index build takes.
	// Starting a second build could then deadlock.
	tableLocked      bool
	table, statement string
}

// pendingIndexSteps returns the steps that build the missing indexes, in the order in which they must run. It includes
// the indexes for throttling if the database has opted in. It changes nothing.
func pendingIndexSteps(ctx context.Context, db querier, d dialect.Dialect) (missing []indexStep, err error) {
	if err := d.Validate(); err != nil {
		return nil, err
	}

	// Two migrations add indexes: 2 (ageIndexVersion) and 5 (costIndexVersion). Only the file of migration 5 is read
	// here. Migration 2 applies only to PostgreSQL, whose indexes.sql already contains the definition of its index.
	wanted := wantedIndexesSQL(d, indexMigrationFiles[costIndexVersion])
	enabled, err := throttleEnabled(ctx, db, d)
	if err != nil {
		return nil, err
	}
	if enabled {
		wanted += wantedIndexesSQL(d, throttleFile)
	}

	ofConversion, err := conversionIndexesSQL(ctx, db, d)
	if err != nil {
		return nil, err
	}
	wanted += ofConversion

	wanted, err = withLeaseColumn(ctx, db, d, wanted)
	if err != nil {
		return nil, err
	}

	// missing_indexes compares the wanted indexes with the catalog, and returns a row for each step.
	err = queryCatalog(ctx, db, d, "list_missing_indexes", wanted, func(scan func(...any) error) error {
		var m indexStep
		err := scan(&m.builtByOtherSession, &m.tableLocked, &m.table, &m.statement)
		missing = append(missing, m)
		return err
	})
	return missing, err
}

// conversionIndexesSQL is like [wantedIndexesSQL] for the indexes of migration 11. It returns "" until that migration
// has converted both message tables. It creates these indexes itself, so one is missing only if it has been dropped,
// or a table has been replaced.
func conversionIndexesSQL(ctx context.Context, db querier, d dialect.Dialect) (string, error) {
	for _, table := range []string{d.Names().Stored, d.Names().Outbox} {
		converted, err := catalog.HasColumn(ctx, db, d, table, "erased_at")
		if err != nil {
			return "", err
		}
		if !converted {
			return "", nil
		}
	}

	text, err := fs.ReadFile(d.Migrations, conversionFile)
	if err != nil {
		return "", err
	}

	up, _, _ := strings.Cut(string(text), "-- +goose Down")
	if d.Name == dialect.MySQL.Name {
		up = addKeyPattern.ReplaceAllString(up, "CREATE INDEX $1 ON $2 $3 ALGORITHM=INPLACE LOCK=NONE;")
	}

	return indexRowsSQL(d, up), nil
}

// withLeaseColumn makes index definitions use the tables' current name for the lease token's column. Migration 11
// renames that column, so migration 5 has its old name, and the throttle's file has its new one.
func withLeaseColumn(ctx context.Context, db querier, d dialect.Dialect, definitions string) (string, error) {
	const (
		oldCondition = " receipt IS NULL"
		newCondition = " lease_token IS NULL"
	)

	if !strings.Contains(definitions, oldCondition) { // as on MySQL
		return definitions, nil
	}

	hasOldName, err := catalog.HasColumn(ctx, db, d, d.Names().Outbox, "receipt")
	if err != nil {
		return "", err
	}
	if hasOldName {
		return strings.ReplaceAll(definitions, newCondition, oldCondition), nil
	}

	return strings.ReplaceAll(definitions, oldCondition, newCondition), nil
}

// pendingStatementsFunc is a function that lists the index statements that have yet to run. On a MySQL cluster,
// [execOnOneNode] calls it after taking the lock, to skip a statement that another node has run in the meantime.
type pendingStatementsFunc func(context.Context, querier, dialect.Dialect) ([]string, error)

// pendingBuildStatements returns the SQL of the steps that [pendingIndexSteps] finds. It is the [pendingStatementsFunc]
// of a build.
func pendingBuildStatements(ctx context.Context, s querier, d dialect.Dialect) (statements []string, err error) {
	missing, err := pendingIndexSteps(ctx, s, d)
	for _, m := range missing {
		statements = append(statements, m.statement)
	}
	return statements, err
}

// pendingDropStatements returns the statements that drop the existing indexes of the migrations after version.
func pendingDropStatements(
	ctx context.Context, db querier, d dialect.Dialect, version int64,
) (statements []string, err error) {
	// As in pendingIndexSteps, indexes.sql itself supplies the index inbox_messages_handled (migration 2).
	indexes := wantedIndexesSQL(d, indexMigrationFiles[costIndexVersion])
	err = queryCatalog(ctx, db, d, "list_index_drops", indexes, func(scan func(...any) error) error {
		var s string
		var migration int64 // the one that added the index
		err := scan(&s, &migration)

		if migration > version {
			statements = append(statements, s)
		}

		return err
	})
	return statements, err
}

// queryCatalog runs a named statement from the dialect's file indexes.sql and calls each for every row. indexes comes
// from [wantedIndexesSQL].
func queryCatalog(
	ctx context.Context, db querier, d dialect.Dialect, statement, indexes string,
	each func(scan func(...any) error) error,
) error {
	queries, err := d.Queries("indexes.sql")
	if err != nil {
		return err
	}

	// The statement lists the wanted indexes in a subquery, which contains this SQL comment as a placeholder for
	// the indexes of migrations 5 and 11, and those for throttling.
	query := strings.Replace(queries[statement], "/* migration 5 */", indexes, 1)
	found, err := db.QueryContext(ctx, query) //nolint:rowserrcheck // sqlrows.Each checks Err
	if err != nil {
		return err
	}

	return sqlrows.Each(found, each)
}

var (
	// createIndexPattern captures the name, the table and the rest of the definition of a CREATE INDEX statement.
	createIndexPattern = regexp.MustCompile(`(?m)^CREATE INDEX (?:IF NOT EXISTS )?(\S+)\s+ON\s+([^\s(]+)\s*([^;]+);`)

	// addKeyPattern captures the name, the table and the columns of an index that MySQL adds inside ALTER TABLE.
	addKeyPattern = regexp.MustCompile(`(?m)^ +ADD KEY ((inbox_stored|outbox_messages)_\w+) (\(.*\))`)

	// lineBreak matches line breaks with their indentation and any comment lines, to put a definition on one line.
	lineBreak = regexp.MustCompile(`(\s*\n\s*(--.*)?)+`)
)

// wantedIndexesSQL returns the indexes that a migration file defines, as SQL that appends a row for each to a
// query. The columns are the quoted table, the unquoted index name and the rest of the definition.
func wantedIndexesSQL(d dialect.Dialect, file string) string {
	text, _ := fs.ReadFile(d.Migrations, file) // a custom dialect may lack the file
	return indexRowsSQL(d, string(text))
}

// indexRowsSQL implements [wantedIndexesSQL] for the text of a file.
func indexRowsSQL(d dialect.Dialect, text string) string {
	var list strings.Builder
	for _, m := range createIndexPattern.FindAllStringSubmatch(d.Rewrite(text), -1) {
		name := strings.Trim(m[1], "\"`")
		table := m[2]
		definition := strings.ReplaceAll(lineBreak.ReplaceAllString(m[3], " "), "'", "''")
		fmt.Fprintf(&list, " UNION ALL SELECT '%s', '%s', '%s'", table, name, definition)
	}

	return list.String()
}
