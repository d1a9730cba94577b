package uow

import (
	"context"

	"github.com/watermill-inbox/watermill-inbox/internal/backend"
	"github.com/watermill-inbox/watermill-inbox/internal/db/engine"
	"github.com/watermill-inbox/watermill-inbox/internal/db/health"
)

// Warnings checks the database and the dialect for risky settings. The router logs the warnings at
// startup, and rejects those that are known to be unsafe. `watermill-inbox check` prints them.
//
// If a check fails, Warnings returns its error together with the warnings of the earlier checks.
func (a internalAPI) Warnings(ctx context.Context) (found []health.Warning, err error) {
	if err := a.work.Validate(); err != nil {
		return nil, err
	}

	// These warnings are collected separately, because each retry of the transaction below overwrites found.
	var general []health.Warning
	for _, name := range a.work.dialect.Unknown() {
		general = append(general, health.Warning{
			Check:  "dialect",
			Cause:  "the library does not use " + name + "; the name is misspelled or belongs to another release",
			Remedy: "correct the name, or remove it from the dialect",
		})
	}

	// The server may only imitate the dialect's database, as CockroachDB imitates PostgreSQL.
	if cause := engine.Cause(ctx, a.work.dialect, a.work.readText); cause != "" {
		general = append(general, health.Warning{Check: engine.Check, Cause: cause, Remedy: engine.Remedy})

		distributed, err := engine.Distribution(ctx, a.work.dialect, a.work.readText)
		if err != nil {
			return general, err
		}
		if distributed != "" {
			general = append(general, health.Warning{Check: engine.DistributionCheck, Cause: distributed, Remedy: engine.DistributionRemedy})
		}
	}

	// A private database is deleted after its test, so it need not be durable.
	if a.work.warningsQuery == "" || a.IsPrivate() {
		return general, nil
	}

	// Detach keeps the checks out of any transaction that the caller's context carries.
	err = a.work.Do(Detach(ctx), func(ctx context.Context) error {
		conn, err := backend.Of(a.work).StoreConn(ctx)
		if err != nil {
			return err
		}

		found, err = a.work.mysqlWarnings(ctx)
		if err != nil {
			return err
		}

		collect := func(rows Rows) error {
			var one health.Warning
			if err := rows.Scan(&one.Check, &one.Cause, &one.Remedy); err != nil {
				return err
			}
			one.Remedy = a.work.respellRemedy(one.Remedy)

			// The "schema" warning says that search_path could select the wrong outbox table. It does not apply if
			// Names.Schema is set, because table names are then qualified. a.work.tables.schemasQuery, which looks up the
			// tables on the search path, is empty in that case.
			if one.Check != "schema" || a.work.tables.schemasQuery != "" {
				found = append(found, one)
			}

			return nil
		}

		// The dialect's statement "list_warnings" returns one row for each risky setting of the server.
		if err := forEachRow(ctx, conn, a.work.warningsQuery, collect); err != nil {
			return err
		}

		// The sequences come last, because their query fails if the role cannot read both the inbox and the outbox.
		if a.work.sequencesQuery == "" {
			return nil
		}
		return forEachRow(ctx, conn, a.work.sequencesQuery, collect)
	}, Retry(startupCheckRetries)) // not ReadOnly, because the dialect's query may call nextval to check a sequence

	return append(general, found...), err
}
