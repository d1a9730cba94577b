package messages

import (
	"cmp"
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/cli"
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/database"
	"github.com/watermill-inbox/watermill-inbox/internal/operator"
)

// This file runs the bulk changes: replay, requeue, retry, give-up, republish and discard. Package operator selects and
// changes the messages. Each command supplies its wording as an operation. runOperation tallies the selected rows
// (operation_select.go), asks for confirmation, and reports the result (operation_report.go).
//
// A selected row is eligible if the operation applies to its state, and skipped otherwise. An eligible row can still
// stay unchanged, for example because a delivery has locked it. A row's seq is its message number.

// operation is a bulk change with the texts that describe it.
type operation struct {
	// order says what to do, and to which messages. A command's definition sets only its Action.
	order operator.Order

	promptFormat  string // completes "This will", with %s for the messages
	participle    string // such as "requeued"
	requiredState string // the states that the operation applies to, such as "dead"

	unchangedHint  string // why the store may leave an eligible row unchanged
	alreadyDueHint string // printed if a skipped row is already due
	cancelHint     string // printed if a skipped row is pending or scheduled
	runningHint    string // printed if a skipped or unchanged row is running
	changedHint    string // printed if any row was changed
	warning        string // printed before the prompt
	// pauseHint, if not nil, returns a text that replaces changedHint, or "" if no consumer is paused.
	pauseHint func(ctx context.Context, db *database.DB, consumers map[string]bool) string

	// hasFailedFlag reports whether the command has --failed, which limits it to rows that have failed.
	hasFailedFlag bool
	// hasIncludeFlags reports whether the command has the flags that include messages with a risk.
	hasIncludeFlags bool
}

// changedJSON is the output of retry, give-up, replay, edit, requeue, republish and discard.
type changedJSON struct {
	Asked   int `json:"asked"` // number of selected messages
	Changed int `json:"changed"`
	Skipped int `json:"skipped,omitempty"` // compensated, succeeded and reused- messages that a replay by filter left dead; not part of asked
}

// maxListedNumbers is the most message numbers that a prompt lists. If messages are selected by filter, it
// is also the most unchanged messages that are reported individually.
const maxListedNumbers = 10

// runOperation selects the rows of o.order, asks for confirmation, and changes those whose state allows it. It then
// prints the result and writes an audit line. It fails the command if rows were selected but none was changed.
//
// The selection is fixed before the prompt. A row that starts to match the filter later is not changed, so the
// command ends even if replayed messages die again.
func runOperation(ctx context.Context, app *cli.App, db *database.DB, cmd *cobra.Command, o operation, s *searcher) error {
	o.order.Search = s.operatorSearch()

	selected, err := selectRows(ctx, app, o.order)
	if err != nil {
		return fmt.Errorf("nothing was %s: %w", o.participle, preferInterrupt(ctx, err))
	}

	printFilters(app, cmd)
	s.suggestIgnoreCase()
	selected.skippedRisky.reportSkipped(app)

	total := changedJSON{Asked: selected.asked, Skipped: selected.skippedRisky.total}
	if total.Asked == 0 {
		switch {
		case total.Skipped > 0:
			// The rows that matched were reported above.
		case s != nil:
			s.explainEmpty(o.requiredState)
		default:
			app.Notef("No %s messages match.", o.requiredState)
		}

		return showChanged(app, o, total)
	}

	// Rows were selected, but the operation applies to none of them.
	if len(selected.eligibleSeqs) == 0 {
		o.explainSkipped(app, selected.skipped, "nothing was "+o.participle)

		// No prompt follows, but --yes is still required. A script that lacks it would otherwise get its usage error
		// only on the day when a row is eligible.
		if err := app.RequireYesOrTerminal(); err != nil {
			return err
		}
		if err := showChanged(app, o, total); err != nil {
			return err
		}
		return cli.ErrReported
	}

	if err := o.confirm(ctx, app, selected); err != nil {
		return err
	}

	return o.applyAndReport(ctx, app, db, cmd, selected, total)
}

// applyAndReport changes the eligible rows, prints the result and writes an audit line. total holds the counts of the
// selection. It fails the command if no row was changed.
func (o operation) applyAndReport(
	ctx context.Context,
	app *cli.App,
	db *database.DB,
	cmd *cobra.Command,
	selected *selectedRows,
	total changedJSON,
) error {
	// Pages that committed before an error stay changed, so the audit line is written in that case too.
	defer func() { app.AuditCommand(cmd, total.Changed) }()

	// The report has the same limit for unchanged rows as for skipped rows. It names all of them in a selection by
	// number, and otherwise up to maxListedNumbers.
	limit := selected.skipped.limit
	progress := app.NewProgress(o.participle)

	var skippedLate riskTally
	result, err := o.order.Apply(ctx, selected.eligibleSeqs, operator.ApplyOptions{
		MaxUnchanged: limit,
		Progress:     func(changed int) { progress.Report(int64(changed), int64(len(selected.eligibleSeqs))) },
		OnSkipped:    func(row operator.Row) { skippedLate.add(row, o.order.ReasonsToSkip(row)) },
	})

	skippedLate.reportSkipped(app)
	total.Asked -= skippedLate.total
	total.Skipped += skippedLate.total
	total.Changed = result.Changed
	if err != nil {
		if ctx.Err() != nil {
			_ = showChanged(app, o, total) // the error below repeats the count
			app.Notef("To continue, run the command again.")
		}
		return fmt.Errorf("stopped after %d of %s %s: %w",
			total.Changed, pluralize(total.Asked, "messages"), o.participle, err)
	}

	if err := showChanged(app, o, total); err != nil {
		return err
	}

	o.reportUnchanged(app, result.Unchanged, result.Asked-result.Changed, limit)
	if total.Changed == 0 {
		return cli.ErrReported
	}

	if o.pauseHint != nil {
		o.changedHint = cmp.Or(o.pauseHint(ctx, db, selected.consumers), o.changedHint)
	}
	if o.changedHint != "" {
		app.Notef("%s", o.changedHint)
	}

	return nil
}

// preferInterrupt returns the error of ctx instead of err, if there is one, because an interrupt also
// causes driver errors.
func preferInterrupt(ctx context.Context, err error) error {
	if interrupt := ctx.Err(); interrupt != nil {
		return interrupt
	}
	return err
}

// confirm prints the skipped rows and the warnings, and asks whether to change the eligible rows. It returns an error
// unless the user confirms.
func (o operation) confirm(ctx context.Context, app *cli.App, selected *selectedRows) error {
	o.explainSkipped(app, selected.skipped, "it will not be "+o.participle)

	if o.hasFailedFlag && selected.neverFailed.total > 0 {
		app.Notef("Selected, but not retrying: %s. To select only failed messages, add --failed.",
			selected.neverFailed.describe())
	}
	if o.warning != "" {
		app.Notef("%s", o.warning)
	}

	selected.risky.warn(app)
	return app.Confirm(ctx, o.promptFormat, selected.eligible.describe())
}
