package check

import (
	"context"
	"database/sql"
	"fmt"
	"slices"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/cli"
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/database"
	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/db/mysqlserver"
)

const mysqlNodeNotReady = 1047 // ER_UNKNOWN_COM_ERROR, from Galera

// checkMySQLTransactions detects a read-only replica.
func checkMySQLTransactions(ctx context.Context, db *database.DB) []Finding {
	var readOnly bool

	// Most servers return a number. Newer MariaDB versions return OFF, ON or the name of a stricter mode.
	const query = `SELECT CAST(@@global.read_only AS CHAR) NOT IN ('0', 'OFF')`
	if err := db.QueryRowContext(ctx, query).Scan(&readOnly); err != nil {
		return []Finding{fail("transactions", fmt.Sprintf("a query failed (%v)", err), "check the database log")}
	}

	if readOnly {
		return []Finding{fail(
			"transactions",
			"this server has read_only enabled and is probably a replica",
			"connect to the primary",
		)}
	}

	return []Finding{checkBegin(ctx, db)}
}

// checkCluster reports a pass if the server is a Galera or Group Replication node with the required settings. It
// returns nothing for other servers, and for a node with a wrong setting, about which checkStartupWarnings has already
// warned.
func checkCluster(ctx context.Context, db *database.DB) []Finding {
	if db.Dialect.Name != dialect.MySQL.Name {
		return nil
	}

	// Ignore the error, because a proxy may reject SHOW VARIABLES. A server whose settings are unknown does not count
	// as a cluster node.
	settings, _ := mysqlserver.Read(db.QueryContext(ctx, mysqlserver.Query)) //nolint:rowserrcheck // Read checks it
	warned := slices.ContainsFunc(settings.Problems(), func(p mysqlserver.Problem) bool { return p.Check == "cluster" })
	if settings.Cluster() == "" || warned {
		return nil
	}

	return []Finding{pass("cluster")}
}

// checkCharsets returns the check of the character sets that a service gets without package
// mysqluow. It only warns, because the service may use that package.
func checkCharsets(app *cli.App) func(context.Context, *database.DB) []Finding {
	return func(ctx context.Context, db *database.DB) []Finding {
		if db.Dialect.Name != dialect.MySQL.Name {
			return nil
		}

		charsets, err := readCharsets(ctx, app)
		if err != nil {
			cause := fmt.Sprintf("cannot read the character sets on a second connection (%v)", err)
			return []Finding{warn(mysqlserver.CharsetCheck, cause, "check the database log")}
		}

		if p, wrong := charsets.Problem(); wrong {
			return []Finding{warn(p.Check, "unless the service uses mysqluow, "+p.Cause, p.Remedy)}
		}

		return nil
	}
}

// readCharsets returns the character sets of a plain driver connection. It cannot use this program's pool, which is
// opened through mysqluow: that package corrects the character sets, and would hide the problem.
func readCharsets(ctx context.Context, app *cli.App) (c mysqlserver.Charsets, err error) {
	address, err := database.ParseAddress(app)
	if err != nil {
		return c, err
	}

	db, err := sql.Open("mysql", address.DSN)
	if err != nil {
		return c, err
	}
	defer func() { _ = db.Close() }()

	err = db.QueryRowContext(ctx, mysqlserver.CharsetsQuery).Scan(&c.Client, &c.Connection, &c.Results)
	return c, err
}
