package check

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/database"
	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/base/dberror"
)

// This file checks the optional tables. A service runs without any of them, so a problem is only a warning.
//
// The tables of migration 3 provide the operator controls, such as pausing and canceling, and migration 4 adds a table
// for recurring messages. Migrations 6 to 10 add feature tables: each serves one small feature, so a warning names only
// that feature. Migration 5 adds only indexes.

// optionalTables returns the tables of migrations 3, 4 and 6 to 10, which a service can run without.
// They are in the order of their migrations, so the first absent table identifies the first missing migration.
func optionalTables(names dialect.Names) []tableWithColumn {
	return []tableWithColumn{
		// Migration 3
		{name: names.Version + "_pauses", column: "box"},
		{name: names.Version + "_activity", column: "box"},
		{name: names.Version + "_attempts", column: "box"},
		{name: names.Stored + "_marks", column: "seq"},
		{name: names.Outbox + "_marks", column: "seq"},
		{name: names.Outbox + "_schedules", column: "name"},

		// Migration 4
		{name: names.Outbox + "_recurring", column: "name"},

		// Migrations 6 to 10; see featureTables
		{name: names.Version + "_routers", column: "id"},
		{name: names.Outbox + "_unclassified", column: "seq"},
		{name: names.Version + "_reports", column: "id"},
		{name: names.Outbox + "_errors", column: "seq"},
		{name: names.Stored + "_expiries", column: "seq"},
		{name: names.Stored + "_overruns", column: "id"},
		{name: names.Version + "_pause_ends", column: "box"},
	}
}

// A featureTable is an optional table that serves one small feature.
type featureTable struct {
	migration   int
	lostFeature string // what a service loses without the table; follows "so" in a warning
}

// featureTables returns the tables of migrations 6 to 10 by name.
func featureTables(names dialect.Names) map[string]featureTable {
	return map[string]featureTable{
		names.Version + "_routers": {
			migration:   6,
			lostFeature: "the console and stats cannot show whether a consumer has a live process",
		},
		names.Outbox + "_unclassified": {
			migration:   7,
			lostFeature: "unclassified publish errors count toward the limit of 5 rejections",
		},
		names.Version + "_reports": {
			migration:   8,
			lostFeature: "the console and stats cannot show stopped forwarders, or deliveries that time out before their handler",
		},
		names.Stored + "_expiries": {
			migration:   8,
			lostFeature: "a stored message that crashes its process is redelivered indefinitely",
		},
		names.Outbox + "_errors": {
			migration:   8,
			lostFeature: "the console, stats and failures omit publish errors that are not rejections",
		},
		names.Stored + "_overruns": {
			migration:   9,
			lostFeature: "the console and stats cannot show messages that run longer than HandleTimeout",
		},
		names.Version + "_pause_ends": {
			migration:   10,
			lostFeature: "a pause cannot have an end",
		},
	}
}

// describeLostFeatures returns a clause such as ", so EFFECT" for the missing privileges, each of which has the form
// "SELECT on TABLE". It returns "" unless all of them are on feature tables. The caller then describes the loss of the
// operator controls instead, which matters more.
func describeLostFeatures(features map[string]featureTable, missing []string) string {
	var effects []string
	for _, privilege := range missing {
		for name, table := range features {
			if strings.Contains(privilege, name) {
				effects = append(effects, table.lostFeature)
			}
		}
	}

	// A privilege without an effect is on a table for operator controls or recurring messages (migration 3 or 4).
	if len(effects) < len(missing) {
		return ""
	}

	slices.Sort(effects)
	return ", so " + strings.Join(slices.Compact(effects), ", and ")
}

// optionalTablesExcept returns the optional tables whose names are not in absent.
func optionalTablesExcept(names dialect.Names, absent []string) []tableWithColumn {
	return slices.DeleteFunc(optionalTables(names), func(t tableWithColumn) bool { return slices.Contains(absent, t.name) })
}

const (
	optionalTablesCheck = "operator controls"
	// lostControls ends the cause of a warning about the tables for operator controls (migration 3).
	lostControls = "; a service ignores pauses without access to these tables, and cannot cancel, reschedule or erase messages, send recurring messages or record activity"
)

// checkOptionalTables warns if optional tables or the privileges on them are missing.
func checkOptionalTables(ctx context.Context, db *database.DB) (found []Finding) {
	cannotCheck := func(err error) []Finding {
		cause := fmt.Sprintf("cannot check the tables of migration 3 (%v)", err)
		return []Finding{warn(optionalTablesCheck, cause, "check the database log")}
	}

	names := db.Dialect.Names()
	features := featureTables(names)

	absent, err := absentOptionalTables(ctx, db)
	if err != nil {
		return cannotCheck(err)
	}

	if len(absent) > 0 {
		found = append(found, missingMigrationWarning(db, absent))

		// An absent table that is not a feature table serves operator controls or recurring messages (migration 3 or
		// 4). Privileges are then not checked.
		if _, isFeatureTable := features[absent[0]]; !isFeatureTable {
			return found
		}
	}

	// SQLite has no privileges, so nothing is missing there.
	var missing []string
	var remedy string
	tables := optionalTablesExcept(names, absent)
	switch db.Dialect.Name {
	case dialect.MySQL.Name:
		missing, err = missingMySQLPrivileges(ctx, db, tables)
		// MySQL does not tell a user without privileges whether a table exists.
		remedy = "if the tables do not exist, run watermill-inbox migrate up as their owner; then run as a user with GRANT OPTION: "
	case dialect.Postgres.Name:
		missing, err = missingPostgresPrivileges(ctx, db, readWriteOn(tables))
		remedy = "run as the table owner: "
	}
	if err != nil {
		return cannotCheck(err)
	}

	if len(missing) > 0 {
		effect := cmp.Or(describeLostFeatures(features, missing), lostControls)
		cause := "this role lacks " + strings.Join(missing, ", ") + effect

		// This remedy applies to the database as it is, so it must not name an absent table.
		remedy += strings.Join(optionalGrants(db, absent), "; ") + ";"
		found = append(found, warn(optionalTablesCheck, cause, remedy))
	}

	if len(found) == 0 {
		return []Finding{pass(optionalTablesCheck)}
	}
	return found
}

// missingMigrationWarning names the first missing migration, which is that of the first table in absent.
func missingMigrationWarning(db *database.DB, absent []string) Finding {
	names := db.Dialect.Names()

	remedy := "run watermill-inbox migrate up"
	if db.Dialect.Name != dialect.SQLite.Name {
		// The grants run after the migration, so they cover every optional table.
		grants := strings.Join(readWriteGrants(db, optionalTables(names)), "; ") + ";"
		remedy += " as the table owner; if the service uses another role, then run: " + grants
	}

	var cause string
	table, isFeatureTable := featureTables(names)[absent[0]]
	switch {
	case absent[0] == names.Outbox+"_recurring":
		cause = "migration 4 is not applied, so a recurring message can send past ticks after a change of its expression or service name"
	case isFeatureTable:
		cause = fmt.Sprintf("migration %d is not applied, so %s", table.migration, table.lostFeature)
	default:
		cause = "migration 3 is not applied; these tables do not exist: " + strings.Join(absent, ", ") + lostControls
	}

	return warn(optionalTablesCheck, cause, remedy)
}

// absentOptionalTables returns the optional tables that are known not to exist, in the order of optionalTables.
func absentOptionalTables(ctx context.Context, db *database.DB) (absent []string, err error) {
	names := db.Dialect.Names()
	for _, table := range optionalTables(names) {
		// PostgreSQL's catalog sets exists. The other databases report an absent table with an error.
		exists := true
		if db.Dialect.Name == dialect.Postgres.Name { // the catalog is readable without USAGE on the schema
			const query = `SELECT EXISTS (SELECT FROM pg_class AS c JOIN pg_namespace AS n ON n.oid = c.relnamespace
				WHERE c.relname = $1 AND (n.nspname = $2 OR $2 = '' AND pg_table_is_visible(c.oid)))`
			err = db.QueryRowContext(ctx, query, table.name, names.Schema).Scan(&exists)
		} else { // SQLite also accepts MySQL's quotes
			query := "SELECT count(*) FROM " + qualifiedMySQLName(names, table.name) + " WHERE false"
			err = db.QueryRowContext(ctx, query).Scan(new(int))
		}

		switch {
		case !exists, db.Dialect.Classify(err) == dialect.Missing:
			absent = append(absent, table.name)
		case dberror.IsPermissionDenied(err):
			// The table may exist. The caller reports the missing privilege.
		case err != nil:
			return nil, err
		}
	}

	return absent, nil
}

// readWriteOn lists the privileges to read and change each of tables.
func readWriteOn(tables []tableWithColumn) []tablePrivileges {
	needed := make([]tablePrivileges, len(tables))
	for i, table := range tables {
		needed[i] = tablePrivileges{table: table.name, needed: readWrite}
	}
	return needed
}
