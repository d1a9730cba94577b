package check

import (
	"context"
	"fmt"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/database"
	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/backend"
	"github.com/watermill-inbox/watermill-inbox/internal/db/engine"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
)

// warn returns a finding that reports a problem without affecting the exit code.
func warn(check, cause, remedy string) Finding {
	return Finding{Check: check, OK: true, Warning: true, Cause: cause, Remedy: remedy}
}

// checkStartupWarnings reports the warnings about database settings that the router logs at startup.
//
// Each warning names its own check, such as "durability" or "cluster". If no warning is about durability,
// checkStartupWarnings adds a pass for that check. It adds no pass for the others.
func checkStartupWarnings(ctx context.Context, db *database.DB) []Finding {
	const check = "durability"
	warnings, err := backend.Of(db.UnitOfWork).Warnings(ctx)
	if err != nil {
		return []Finding{fail(check, fmt.Sprintf("cannot read the database settings (%v)", err), "check the database log")}
	}

	found := []Finding{}
	durable := true
	for _, w := range warnings {
		// "fsync" is a separate check only because the router does not reject it.
		if w.Check == check || w.Check == "fsync" {
			w.Check = check
			durable = false
		}

		if w.Check != engine.Check { // checkEngine has reported it
			found = append(found, warn(w.Check, w.Cause, w.Remedy))
		}
	}

	if durable {
		found = append(found, pass(check))
	}

	return found
}

// checkRiskySettings warns about database settings that are risky but may be intentional, such as other
// roles having access to the messages. The router does not log these warnings at startup.
func checkRiskySettings(ctx context.Context, db *database.DB) (found []Finding) {
	// The statement "list_notices" returns a row for each warning, with the check's name, the cause and the remedy. Not
	// every dialect has it.
	statements := db.Diagnostics("database.sql")
	if !statements.Has("list_notices") {
		return nil
	}

	receivedRow := false
	err := statements.EachWithoutTx(ctx, "list_notices", nil, func(scan sqlrun.Scan) error {
		receivedRow = true
		var check, cause, remedy string
		if err := scan(&check, &cause, &remedy); err != nil {
			return err
		}

		// With --schema, the search path does not decide which tables are used.
		irrelevant := check == "search path" && db.Dialect.Names().Schema != ""
		if !irrelevant {
			found = append(found, warn(check, cause, remedy))
		}

		return nil
	})
	if err != nil {
		// An error before the first row means that the query itself has failed. The query reads the grants to find
		// other roles with access, so the cause says that.
		if !receivedRow {
			err = fmt.Errorf("cannot read the grants (%w)", err)
		}
		found = append(found, fail("access", err.Error(), "check the database log"))
	}

	return found
}

// checkPooler warns if a connection pooler shares prepared statements between clients. This program
// is not affected, but a service that prepares statements would be.
func checkPooler(ctx context.Context, db *database.DB) []Finding {
	if db.Dialect.Name != dialect.Postgres.Name {
		return nil
	}

	// An error is dropped, because the earlier checks have already reported problems with the connection.
	if shared, _ := db.SharesPreparedStatements(ctx); shared {
		return []Finding{warn("prepared statements", "the pooler shares prepared statements between clients",
			"enable prepared statement tracking in the pooler, or configure the driver: with lib/pq, use uow.Unprepared() and binary_parameters=yes; with pgx, use default_query_exec_mode=exec, or prefer_simple_protocol=true in v4")}
	}

	return nil
}
