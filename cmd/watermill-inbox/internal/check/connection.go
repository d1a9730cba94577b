package check

import (
	"context"
	"fmt"
	"strings"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/database"
	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/dberror"
)

// checkConnection makes the first connection to the database, and explains a failure.
func checkConnection(ctx context.Context, db *database.DB) []Finding {
	if err := db.PingContext(ctx); err != nil {
		cause, remedy := db.Diagnose(err)
		return []Finding{fail("connection", cause, remedy)}
	}
	return []Finding{pass("connection")}
}

// checkTransactions detects read-only servers and poolers that do not support transactions.
func checkTransactions(ctx context.Context, db *database.DB) []Finding {
	switch db.Dialect.Name {
	case dialect.MySQL.Name:
		return checkMySQLTransactions(ctx, db)
	case dialect.SQLite.Name:
		return []Finding{checkBegin(ctx, db)}
	}

	// The rest is for PostgreSQL. Query outside a transaction, because a standby rejects the driver's read-write
	// BEGIN.
	var standby, readOnly bool
	const query = "SELECT pg_is_in_recovery(), current_setting('default_transaction_read_only')::boolean"
	if err := db.QueryRowContext(ctx, query).Scan(&standby, &readOnly); err != nil {
		return []Finding{fail(
			"transactions",
			fmt.Sprintf("a query failed (%v)", err),
			"check the database and pooler logs",
		)}
	}

	switch {
	case standby:
		return []Finding{fail("transactions", "this server is a read-only standby", "connect to the primary")}
	case readOnly:
		return []Finding{fail("transactions", "transactions are read-only because default_transaction_read_only is on",
			"reset default_transaction_read_only where it is set: the role, the database, the connection string or the server's configuration")}
	}

	return []Finding{checkBegin(ctx, db)}
}

// checkBegin verifies that a transaction can begin and end.
func checkBegin(ctx context.Context, db *database.DB) Finding {
	tx, err := db.BeginTx(ctx, nil)
	if err != nil {
		return diagnoseTransaction(err)
	}

	if err := tx.Rollback(); err != nil {
		return diagnoseTransaction(err)
	}

	return pass("transactions")
}

// diagnoseTransaction explains why an empty transaction failed.
func diagnoseTransaction(err error) Finding {
	if dberror.MySQLNumber(err) == mysqlNodeNotReady {
		return fail(
			"cluster",
			fmt.Sprintf("this Galera node is not synchronized with its cluster (%v)", err),
			"connect to a node whose wsrep_ready status is ON",
		)
	}

	// PgBouncer in statement mode closes the connection at BEGIN, with an error that names that mode.
	if strings.Contains(err.Error(), "statement pooling mode") {
		return fail(
			"pooler mode",
			"single statements succeed but BEGIN closes the connection, which indicates a pooler in statement mode",
			"set pool_mode = transaction (or session) for this database in pgbouncer.ini",
		)
	}

	return fail("transactions", fmt.Sprintf("cannot begin a transaction (%v)", err), "check the database and pooler logs")
}
