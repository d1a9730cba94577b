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
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/render"
)

// checkJSON is the output of check.
type checkJSON struct {
	Findings []Finding `json:"findings"`
	OK       bool      `json:"ok"`
}

// Finding is the result of one check.
type Finding struct {
	Check string `json:"check"`
	OK    bool   `json:"ok"`
	// Warning marks a passed check that may cause problems later. Cause and Remedy are set.
	Warning bool   `json:"warning,omitempty"`
	Cause   string `json:"cause,omitempty"`
	Remedy  string `json:"remedy,omitempty"`
}

// pass returns the finding of a check that found no problem.
func pass(check string) Finding { return Finding{Check: check, OK: true} }

// fail returns a finding that makes the command exit with code 1.
func fail(check, cause, remedy string) Finding {
	return Finding{Check: check, Cause: cause, Remedy: remedy}
}

// retentionFlags holds the values of --retention, which is how long the deduplication record of a processed message is
// retained, and of --retry-horizon, which is the longest delay before a redelivery.
type retentionFlags struct{ processed, retryHorizon *config.Age }

// checkTimeout limits all checks together, so that an unresponsive database results in a finding instead of a hang.
const checkTimeout = 30 * time.Second

// Command returns the check command.
func Command(app *cli.App) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "check",
		Short: "Check the database setup and suggest fixes",
		Args:  cli.NoArgs,
		Long:  help,
		Example: cli.Examples(
			"check --retention 7d --retry-horizon 2d", "Also check that deduplication records outlive redeliveries",
			"check --handler billing=orders --handler mailing", "Find stored messages that neither handler would receive",
		),
	}

	flags := retentionFlags{
		processed: config.AgeFlag(cmd.Flags(), "retention", 35*24*time.Hour,
			"how long the service retains deduplication records (its Retention.Processed)"),
		retryHorizon: config.AgeFlag(cmd.Flags(), "retry-horizon", 0,
			"maximum delay before a message can be redelivered, including consumer downtime and dead-letter replays"),
	}

	handlers := cmd.Flags().StringArray("handler", nil,
		"a deployed handler, as CONSUMER or CONSUMER=TOPIC; repeat for every handler to find stored messages that no handler would receive")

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

			// A cause can quote a driver's error, and app.Print does not redact secrets.
			findings[i].Cause = app.Secrets.Redact(f.Cause)
		}

		result := checkJSON{Findings: findings, OK: healthy}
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

// runChecks runs the checks in order. It stops at the first failed database check, because each depends on those
// before it. A warning does not stop it. Neither does a failed check of the retention, which only compares two flags.
//
// The error reports only that the database could not be opened, usually because a setting is invalid. Open does not
// connect, so an unreachable database is a finding of checkConnection.
func runChecks(ctx context.Context, app *cli.App, flags retentionFlags, handlers []string) ([]Finding, error) {
	found := []Finding{checkRetention(flags)}

	const createFile = false
	db, err := database.Open(app, createFile)
	if err != nil {
		return nil, err
	}
	defer func() { _ = db.Close() }()

	steps := []func(context.Context, *database.DB) []Finding{
		checkConnection,
		checkEngine,
		checkTransactions,
		checkSchema,
		checkStores,
		checkStartupWarnings,
		checkCharsets(app),
		checkCluster,
		checkRiskySettings,
		checkPooler,
		Backlog(handlers),
	}
	for _, step := range steps {
		results := step(ctx, db)
		found = append(found, results...)
		if slices.ContainsFunc(results, func(f Finding) bool { return !f.OK }) {
			break
		}
	}

	return found, nil
}

// writeFindings writes a row for each finding. A warning or a failure also gets rows for its cause and remedy.
func writeFindings(w io.Writer, findings []Finding) {
	for _, f := range findings {
		switch {
		case f.Warning:
			render.Row(w, "WARN", f.Check)
		case f.OK:
			render.Row(w, "ok", f.Check)
			continue
		default:
			render.Row(w, "FAIL", f.Check)
		}

		render.Row(w, "", "cause: "+f.Cause)
		render.Row(w, "", "remedy: "+f.Remedy)
	}
}

// checkRetention verifies that a deduplication record outlives the last possible redelivery of its message.
func checkRetention(flags retentionFlags) Finding {
	processed := time.Duration(*flags.processed)
	retry := time.Duration(*flags.retryHorizon)
	retainedIndefinitely := processed == 0
	horizonUnset := retry == 0
	if retainedIndefinitely || horizonUnset || processed > retry {
		return pass("retention")
	}

	return fail("retention",
		fmt.Sprintf("deduplication records are retained for %s, but a message can be redelivered after %s and would then be handled twice",
			flags.processed, flags.retryHorizon),
		fmt.Sprintf("set Retention.Processed to more than %s, or shorten the retry horizon", flags.retryHorizon))
}

// checkStores runs the stores' own checks, such as those of the isolation level and SQLite's busy timeout.
func checkStores(ctx context.Context, db *database.DB) []Finding {
	const remedy = "fix the problem described in the cause, then run this check again"

	if err := db.Inbox.Check(ctx); err != nil {
		return []Finding{fail("inbox and isolation", err.Error(), remedy)}
	}
	if err := db.Outbox.Check(ctx); err != nil {
		return []Finding{fail("outbox", err.Error(), remedy)}
	}

	return []Finding{pass("inbox and isolation"), pass("outbox")}
}
