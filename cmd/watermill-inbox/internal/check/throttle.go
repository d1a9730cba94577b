package check

import (
	"context"
	"fmt"
	"strings"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/database"
	"github.com/watermill-inbox/watermill-inbox/dialect"
)

func throttleTables(names dialect.Names) []probedTable {
	return []probedTable{{names.Stored + "_throttles", "consumer"}, {names.Stored + "_rates", "tenant_id"}}
}

// checkThrottling warns if the throttle tables exist and the role lacks a privilege on them.
func checkThrottling(ctx context.Context, db *database.DB) []Finding {
	const check = "throttling"
	tables := throttleTables(db.Dialect.Names())

	var missing []string
	remedy := "run as the table owner: "
	exists, err := db.HasThrottleTables(ctx)
	switch {
	case err != nil:
	case !exists, db.Dialect.Name == dialect.SQLite.Name:
		return nil
	case db.Dialect.Name == dialect.MySQL.Name:
		missing, err = missingMySQLPrivileges(ctx, db, tables)
		remedy = "run as a user with GRANT OPTION: "
	default:
		missing, err = missingPostgresPrivileges(ctx, db, readWriteOn(tables))
	}

	switch {
	case err != nil:
		return []Finding{warn(check, fmt.Sprintf("cannot check the throttle tables (%v)", err), "if a table is missing, run watermill-inbox migrate throttle")}
	case len(missing) > 0:
		return []Finding{warn(check, "this role lacks "+strings.Join(missing, ", ")+", which throttled consumers need",
			remedy+strings.Join(readWriteGrants(db, tables), "; ")+";")}
	}

	return []Finding{pass(check)}
}
