// Package check implements the check command, which verifies that a database is ready for the
// library and suggests a remedy for each problem.
package check

import (
	"context"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/cli"
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/config"
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/database"
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/output"
	"github.com/watermill-inbox/watermill-inbox/dialect"
)

// Finding is the result of one check.
type Finding struct {
	Check string `json:"check"`
	OK    bool   `json:"ok"`
	// Warning marks a passed check that may cause problems later. Cause and Remedy are set.
	Warning bool   `json:"warning,omitempty"`
	Cause   string `json:"cause,omitempty"`
	Remedy  string `json:"remedy,omitempty"`
}

func pass(check string) Finding { return Finding{Check: check, OK: true} }

func fail(check, cause, remedy string) Finding {
	return Finding{Check: check, Cause: cause, Remedy: remedy}
}

// retentionFlags holds the values of --retention and --retry-horizon.
type retentionFlags struct{ processed, retry *config.Age }

const checkTimeout = 30 * time.Second

func Command(app *cli.App) *cobra.Command {
	cmd := &cobra.Command{
		Use: "check", Short: "Check the database, and say how to fix what is wrong", Args: cli.NoArgs,
		Long: `Check connection, pooler mode, schema version, privileges, isolation and retention, warn of settings that may hurt later, and say how
to fix what is wrong. It changes no message. Run it as the role that the service connects as. Exit code 1 if something is wrong.`,
	}
	flags := retentionFlags{
		processed: config.AgeFlag(cmd.Flags(), "retention", 7*24*time.Hour, "how long your service keeps processed rows: its Retention.Processed"),
		retry: config.AgeFlag(cmd.Flags(), "retry-horizon", 0, "the longest time after which a message may come again: broker redelivery, "+
			"replay from a dead-letter queue, a consumer that was down"),
	}
	handlers := cmd.Flags().StringArray("handler", nil, "a deployed handler, as CONSUMER or CONSUMER=TOPIC; repeat it for each one to find stored messages that none serves")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if err := ValidateHandlers(*handlers); err != nil {
			return err
		}
		ctx, cancel := context.WithTimeout(cmd.Context(), checkTimeout)
		defer cancel()
		findings, err := runChecks(ctx, app, flags, *handlers)
		if err != nil {
			return err
		}
		healthy := true
		for i, f := range findings {
			healthy = healthy && f.OK
			findings[i].Cause = app.Secrets.Redact(f.Cause)
		}
		result := map[string]any{"ok": healthy, "findings": findings}
		if err := app.Print(result, func(w io.Writer) { writeFindings(w, findings) }); err != nil {
			return err
		}
		if !healthy {
			return cli.ErrReported
		}
		return nil
	}
	return cmd
}

// runChecks runs the checks in order. It stops at the first failed database check, because each depends on those before
// it.
func runChecks(ctx context.Context, app *cli.App, flags retentionFlags, handlers []string) ([]Finding, error) {
	found := []Finding{checkRetention(flags)}
	db, err := database.Open(app, false)
	if err != nil {
		return nil, err
	}
	defer func() { _ = db.Close() }()
	for _, step := range []func(context.Context, *database.DB) []Finding{
		checkConnection, checkTransactions, checkVersion, checkPrivileges, checkStores, checkWarnings, checkNotices, checkIndexes, checkPooler,
		Backlog(handlers),
	} {
		results := step(ctx, db)
		found = append(found, results...)
		if slices.ContainsFunc(results, func(f Finding) bool { return !f.OK }) {
			break
		}
	}
	return found, nil
}

func writeFindings(w io.Writer, findings []Finding) {
	for _, f := range findings {
		switch {
		case f.Warning:
			output.Row(w, "WARN", f.Check)
		case f.OK:
			output.Row(w, "ok", f.Check)
			continue
		default:
			output.Row(w, "FAIL", f.Check)
		}
		output.Row(w, "", "cause: "+f.Cause)
		output.Row(w, "", "remedy: "+f.Remedy)
	}
}

func checkRetention(flags retentionFlags) Finding {
	processed, retry := time.Duration(*flags.processed), time.Duration(*flags.retry)
	if processed == 0 || retry == 0 || processed > retry { // 0 means unlimited retention, or no horizon
		return pass("retention")
	}
	return fail("retention",
		fmt.Sprintf("processed rows are kept for %s, and a message may come again after %s: it would be handled twice", flags.processed, flags.retry),
		fmt.Sprintf("set Retention.Processed to more than %s, or shorten the retries", flags.retry))
}

// checkVersion verifies that the schema is not older than this release requires. checkStores detects an incompatible
// newer schema.
func checkVersion(ctx context.Context, db *database.DB) []Finding {
	const check = "schema version"
	migrateUp := "run: watermill-inbox migrate up"
	v, err := db.SchemaVersion(ctx)
	switch {
	case database.SQLState(err) == "42501":
		return []Finding{fail("privileges", fmt.Sprintf("this role may not read the table %s, or use its schema (%v)", db.Dialect.Names().Version, err),
			"as the owner of the tables: "+grantStatements(db.Dialect.Names()))}
	case err != nil:
		return []Finding{fail(check, fmt.Sprintf("the version could not be read (%v)", err), "see whether this is the right database, and its log")}
	case v == nil:
		return []Finding{fail(check, "the tables are not there, or not in the schema and under the names that were given",
			migrateUp+"; or give --schema and the --table-… flags that the service uses")}
	case *v < dialect.SchemaVersion:
		return []Finding{fail(check, fmt.Sprintf("the tables are at version %d, this release needs %d", *v, dialect.SchemaVersion), migrateUp)}
	}
	return []Finding{pass(check)}
}

// checkStores runs the stores' own checks: columns, isolation level and SQLite's busy timeout.
func checkStores(ctx context.Context, db *database.DB) []Finding {
	if err := db.Inbox.Check(ctx); err != nil {
		return []Finding{fail("inbox and isolation", err.Error(), "do what the cause says")}
	}
	if err := db.Outbox.Check(ctx); err != nil {
		return []Finding{fail("outbox", err.Error(), "do what the cause says")}
	}
	return []Finding{pass("inbox and isolation"), pass("outbox")}
}
