package check

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/database"
	"github.com/watermill-inbox/watermill-inbox/dialect"
)

// privileges lists the privileges that a service needs on a table. If sequence is set, the service
// also needs USAGE on the table's sequence.
type privileges struct {
	table    string
	needed   []string
	sequence bool
}

var readWrite = []string{"SELECT", "INSERT", "UPDATE", "DELETE"}

func requiredPrivileges(names dialect.Names) []privileges {
	all := readWrite
	return []privileges{
		{names.Inbox, all, false}, {names.Stored, all, true}, {names.Failures, all, false}, {names.Outbox, all, true},
		{names.Version, []string{"SELECT"}, false},
	}
}

// checkPrivileges verifies that the database role has the privileges that a service needs. It
// changes no data.
func checkPrivileges(ctx context.Context, db *database.DB) []Finding {
	switch db.Dialect.Name {
	case dialect.MySQL.Name:
		return checkMySQLPrivileges(ctx, db)
	case dialect.SQLite.Name:
		return nil // SQLite has only file permissions
	}

	missing, err := missingPostgresPrivileges(ctx, db, requiredPrivileges(db.Dialect.Names()))
	switch {
	case err != nil:
		return []Finding{fail("privileges", err.Error(),
			"if the table is missing, check the --table-… flags; if a newer release removed the table, upgrade this program; if the table exists, run as the table owner: "+grantStatements(ctx, db))}
	case len(missing) > 0:
		return []Finding{fail("privileges", "this role lacks "+strings.Join(missing, ", "), "run as the table owner: "+grantStatements(ctx, db))}
	}

	return []Finding{pass("privileges")}
}

func missingPostgresPrivileges(ctx context.Context, db *database.DB, required []privileges) (missing []string, err error) {
	names := db.Dialect.Names()
	for _, p := range required {
		table := qualifiedName(names, p.table)
		for _, privilege := range p.needed {
			var has bool
			if err := db.QueryRowContext(ctx, "SELECT has_table_privilege($1, $2)", table, privilege).Scan(&has); err != nil {
				return nil, fmt.Errorf("cannot read the privileges on %s (%w)", p.table, err)
			}

			if !has {
				missing = append(missing, privilege+" on "+p.table)
			}
		}

		if p.sequence {
			var has bool
			err := db.QueryRowContext(ctx, "SELECT has_sequence_privilege(pg_get_serial_sequence($1, 'seq'), 'USAGE')", table).Scan(&has)
			if err != nil || !has {
				missing = append(missing, "USAGE on the sequence of "+p.table)
			}
		}
	}

	return missing, nil
}

// grantStatements returns the SQL that grants a role all required privileges.
func grantStatements(ctx context.Context, db *database.DB) string {
	names := db.Dialect.Names()
	var tables, statements []string
	for _, p := range requiredPrivileges(names) {
		if slices.Contains(p.needed, "INSERT") {
			tables = append(tables, qualifiedName(names, p.table))
		}
		if p.sequence {
			statements = append(statements, fmt.Sprintf("GRANT USAGE ON SEQUENCE %s TO <role>", qualifiedName(names, p.table+"_seq_seq")))
		}
	}

	statements = append([]string{
		"GRANT SELECT, INSERT, UPDATE, DELETE ON " + strings.Join(tables, ", ") + " TO <role>",
		"GRANT SELECT ON " + qualifiedName(names, names.Version) + " TO <role>",
	}, statements...)

	if names.Schema != "" {
		statements = append([]string{"GRANT USAGE ON SCHEMA " + quoteIdentifier(names.Schema) + " TO <role>"}, statements...)
	}

	return withControlGrants(ctx, db, statements)
}

// qualifiedName returns the quoted table name with its schema. Validated names contain no quotes,
// so nothing is escaped.
func qualifiedName(names dialect.Names, table string) string {
	if names.Schema == "" {
		return quoteIdentifier(table)
	}
	return quoteIdentifier(names.Schema) + "." + quoteIdentifier(table)
}

func quoteIdentifier(name string) string { return `"` + name + `"` }
