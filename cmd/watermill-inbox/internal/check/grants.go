package check

// This file builds the GRANT statements that remedies suggest. The command never runs them.

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/database"
	"github.com/watermill-inbox/watermill-inbox/dialect"
)

// controlGrants returns the statements that grant the privileges on the optional tables, except absent.
func controlGrants(db *database.DB, absent []string) []string {
	return readWriteGrants(db, controlTablesExcept(db.Dialect.Names(), absent))
}

// readWriteGrants returns the statements that allow a role to read and change tables.
func readWriteGrants(db *database.DB, tables []probedTable) []string {
	names := db.Dialect.Names()
	if db.Dialect.Name == dialect.MySQL.Name {
		return mysqlGrants(names, tables)
	}

	quoted := make([]string, len(tables))
	for i, table := range tables {
		quoted[i] = qualifiedName(names, table.name)
	}

	return []string{"GRANT SELECT, INSERT, UPDATE, DELETE ON " + strings.Join(quoted, ", ") + " TO <role>"}
}

// withControlGrants joins statements into a script. It appends the grants on the optional
// tables, unless a table is known to be absent. They come last, so that the other statements
// still take effect if they fail.
func withControlGrants(ctx context.Context, db *database.DB, statements []string) string {
	absent, _ := absentControlTables(ctx, db)
	hasMigration3 := len(absent) == 0 || minorTables(db.Dialect.Names())[absent[0]] != (minorTable{})
	if hasMigration3 {
		statements = append(statements, controlGrants(db, absent)...)
	}

	if exists, _ := db.HasThrottleTables(ctx); exists {
		statements = append(statements, readWriteGrants(db, throttleTables(db.Dialect.Names()))...)
	}

	return strings.Join(statements, "; ") + ";"
}

// grantStatements returns the SQL that grants a role all required privileges.
func grantStatements(ctx context.Context, db *database.DB) string {
	names := db.Dialect.Names()

	var writable, sequenceGrants []string
	for _, p := range requiredPrivileges(names) {
		if slices.Contains(p.needed, "INSERT") {
			writable = append(writable, qualifiedName(names, p.table))
		}
		if p.sequence {
			sequence := qualifiedName(names, p.table+"_seq_seq")
			sequenceGrants = append(sequenceGrants, fmt.Sprintf("GRANT USAGE ON SEQUENCE %s TO <role>", sequence))
		}
	}

	var statements []string
	if names.Schema != "" {
		statements = append(statements, "GRANT USAGE ON SCHEMA "+quoteIdentifier(names.Schema)+" TO <role>")
	}
	statements = append(statements,
		"GRANT SELECT, INSERT, UPDATE, DELETE ON "+strings.Join(writable, ", ")+" TO <role>",
		"GRANT SELECT ON "+qualifiedName(names, names.Version)+" TO <role>",
	)
	statements = append(statements, sequenceGrants...)

	return withControlGrants(ctx, db, statements)
}

// mysqlGrants is like readWriteGrants for MySQL, with one statement for each table.
func mysqlGrants(names dialect.Names, tables []probedTable) (grants []string) {
	for _, table := range tables {
		quoted := qualifiedMySQLName(names, table.name)
		grants = append(grants, "GRANT SELECT, INSERT, UPDATE, DELETE ON "+quoted+" TO <user>")
	}
	return grants
}
