package check

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/database"
	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/schema"
	"github.com/watermill-inbox/watermill-inbox/migrate"
)

// checkSchema runs the startup check of a router with both stores. It reports all problems together.
func checkSchema(ctx context.Context, db *database.DB) (found []Finding) {
	err := schema.Check(ctx, db.UnitOfWork, schema.Needs{Inbox: true, Outbox: true, Access: schema.Serve})

	var problems schema.Problems
	if err != nil && !errors.As(err, &problems) {
		return []Finding{fail(schema.VersionCheck, err.Error(), "check that this is the right database, and check its log")}
	}

	for _, p := range problems {
		if p.Check == schema.IndexCheck {
			p.Remedy += indexStatements(ctx, db)
		}
		found = append(found, fail(p.Check, p.Cause, p.Remedy))
	}

	// One run must print all grants that a service may need, so the features are checked after a failure too.
	if !slices.ContainsFunc(problems, func(p schema.Problem) bool { return p.Check != schema.PrivilegesCheck }) {
		found = append(found, checkFeatures(ctx, db)...)
	}
	if len(problems) > 0 {
		return found
	}

	passed := []Finding{pass(schema.VersionCheck)}
	if db.HistoryIsEmpty(ctx) { // services do not read the history
		cause := "the migration history is empty, as after a schema-only dump, so it does not show which migrations are applied"
		passed = append(passed, warn("migration history", cause, "to restore the history, run: watermill-inbox migrate up"))
	}
	if db.Dialect.Name != dialect.SQLite.Name { // SQLite has only file permissions
		passed = append(passed, pass(schema.PrivilegesCheck))
	}

	return append(passed, found...)
}

// indexStatements completes the remedy for missing indexes. It returns "" if their statements are unknown.
func indexStatements(ctx context.Context, db *database.DB) string {
	statements, _ := migrate.MissingIndexes(ctx, db.DB, db.Dialect) // the first part of the remedy remains
	if len(statements) == 0 {
		return ""
	}
	return "; if another tool created the tables, run each of these statements separately: " + strings.Join(statements, "; ")
}

// checkFeatures checks the tables that only some services use. A problem is therefore only a warning.
func checkFeatures(ctx context.Context, db *database.DB) []Finding {
	found := featureWarnings(ctx, db, "recurring messages", schema.Needs{Recurring: true})

	const throttling = "throttling"
	hasThrottle, err := db.HasThrottleTables(ctx)
	if err != nil {
		return append(found, warn(throttling, err.Error(), "check the database log"))
	}
	if !hasThrottle {
		return found
	}

	warnings := featureWarnings(ctx, db, throttling, schema.Needs{Throttle: true})
	if statements := indexStatements(ctx, db); statements != "" { // the required indexes exist, so these are the throttle's
		remedy := "run watermill-inbox migrate throttle as the table owner" + statements
		warnings = append(warnings, warn(schema.IndexCheck, "an index of the throttle is missing or incomplete, so a throttled consumer does not start", remedy))
	}

	if len(warnings) == 0 && db.Dialect.Name != dialect.SQLite.Name {
		return append(found, pass(throttling))
	}
	return append(found, warnings...)
}

// featureWarnings returns a warning for each problem that would stop a router with the feature.
func featureWarnings(ctx context.Context, db *database.DB, feature string, needs schema.Needs) (found []Finding) {
	err := schema.Check(ctx, db.UnitOfWork, needs)

	var problems schema.Problems
	if err != nil && !errors.As(err, &problems) {
		return []Finding{warn(feature, err.Error(), "check the database log")}
	}

	for _, p := range problems {
		found = append(found, warn(feature, p.Cause+", so a router with "+feature+" does not start", p.Remedy))
	}
	return found
}
