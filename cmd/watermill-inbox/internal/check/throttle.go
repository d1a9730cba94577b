package check

import (
	"context"
	"fmt"
	"strings"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/database"
	"github.com/watermill-inbox/watermill-inbox/dialect"
)

// throttleTables returns the tables that "migrate throttle" creates for rate and concurrency limits.
func throttleTables(names dialect.Names) []tableWithColumn {
	return []tableWithColumn{
		{name: names.Stored + "_throttles", column: "consumer"},
		{name: names.Stored + "_rates", column: "tenant_id"},
	}
}

// checkThrottling warns if the throttle tables exist and the role lacks a privilege on them.
func checkThrottling(ctx context.Context, db *database.DB) []Finding {
	const check = "throttling"
	cannotCheck := func(err error) []Finding {
		return []Finding{warn(
			check,
			fmt.Sprintf("cannot check the throttle tables (%v)", err),
			"if a table is missing, run watermill-inbox migrate throttle",
		)}
	}

	exists, err := db.HasThrottleTables(ctx)
	if err != nil {
		return cannotCheck(err)
	}

	// Only throttled consumers need the tables, so their absence is no problem. SQLite has no privileges.
	if !exists || db.Dialect.Name == dialect.SQLite.Name {
		return nil
	}

	var missing []string
	var remedy string
	tables := throttleTables(db.Dialect.Names())
	if db.Dialect.Name == dialect.MySQL.Name {
		missing, err = missingMySQLPrivileges(ctx, db, tables)
		remedy = "run as a user with GRANT OPTION: "
	} else {
		missing, err = missingPostgresPrivileges(ctx, db, readWriteOn(tables))
		remedy = "run as the table owner: "
	}
	if err != nil {
		return cannotCheck(err)
	}

	if len(missing) > 0 {
		cause := "this role lacks " + strings.Join(missing, ", ") + ", which throttled consumers need"
		remedy += strings.Join(readWriteGrants(db, tables), "; ") + ";"
		return []Finding{warn(check, cause, remedy)}
	}

	return []Finding{pass(check)}
}
