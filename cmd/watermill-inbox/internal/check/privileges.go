package check

import (
	"context"
	"database/sql"
	"fmt"
	"strings"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/database"
	"github.com/watermill-inbox/watermill-inbox/dialect"
)

// tablePrivileges lists the privileges that a service needs on a table. If needsSequence is set, the service
// also needs USAGE on the table's sequence.
type tablePrivileges struct {
	table         string
	needed        []string
	needsSequence bool
}

var readWrite = []string{"SELECT", "INSERT", "UPDATE", "DELETE"}

// requiredPrivileges lists what a service cannot run without on PostgreSQL. Stored and Outbox draw their row numbers
// from a sequence. A service only reads the schema version, because only migrations write it.
func requiredPrivileges(names dialect.Names) []tablePrivileges {
	return []tablePrivileges{
		{table: names.Inbox, needed: readWrite},
		{table: names.Stored, needed: readWrite, needsSequence: true},
		{table: names.Failures, needed: readWrite},
		{table: names.Outbox, needed: readWrite, needsSequence: true},
		{table: names.Version, needed: []string{"SELECT"}},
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
	if err != nil {
		remedy := "if the table is missing, check the --table-… flags; " +
			"if a newer release removed the table, upgrade this program; " +
			"if the table exists, run as the table owner: " + postgresGrantScript(ctx, db)
		return []Finding{fail("privileges", err.Error(), remedy)}
	}

	if len(missing) > 0 {
		remedy := "run as the table owner: " + postgresGrantScript(ctx, db)
		return []Finding{fail("privileges", "this role lacks "+strings.Join(missing, ", "), remedy)}
	}

	return []Finding{pass("privileges")}
}

// missingPostgresPrivileges returns the required privileges that the role lacks, such as "SELECT on
// inbox_messages". A privilege on a sequence also counts as missing if the column seq owns no sequence.
func missingPostgresPrivileges(ctx context.Context, db *database.DB, required []tablePrivileges) (missing []string, err error) {
	names := db.Dialect.Names()
	for _, p := range required {
		table := qualifiedPostgresName(names, p.table)
		for _, privilege := range p.needed {
			var has bool
			err := db.QueryRowContext(ctx, "SELECT has_table_privilege($1, $2)", table, privilege).Scan(&has)
			if err != nil {
				return nil, fmt.Errorf("cannot read the privileges on %s (%w)", p.table, err)
			}

			if !has {
				missing = append(missing, privilege+" on "+p.table)
			}
		}

		if p.needsSequence {
			var has sql.NullBool // NULL if the column owns no sequence
			const query = "SELECT has_sequence_privilege(pg_get_serial_sequence($1, 'seq'), 'USAGE')"
			err := db.QueryRowContext(ctx, query, table).Scan(&has)
			if err != nil {
				return nil, fmt.Errorf("cannot read the privileges on the sequence of %s (%w)", p.table, err)
			}

			if !has.Bool {
				missing = append(missing, "USAGE on the sequence of "+p.table)
			}
		}
	}

	return missing, nil
}

// qualifiedPostgresName returns the quoted table name with its schema. Validated names contain no quotes,
// so nothing is escaped.
func qualifiedPostgresName(names dialect.Names, table string) string {
	if names.Schema == "" {
		return quoteIdentifier(table)
	}
	return quoteIdentifier(names.Schema) + "." + quoteIdentifier(table)
}

// quoteIdentifier puts an SQL identifier in double quotes. It does not escape quotes within name.
func quoteIdentifier(name string) string { return `"` + name + `"` }
