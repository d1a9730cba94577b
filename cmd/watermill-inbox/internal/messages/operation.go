package messages

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/cli"
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/output"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// operation is a bulk change of rows that are selected by number or by filter.
type operation struct {
	action     string // completes "This will", with %s for the messages
	participle string // such as "requeued"
	wanted     string // the states that the operation applies to, such as "dead"
	// accepts reports whether the operation applies to a row in its current state.
	accepts func(rowStatus) bool
	// removesNumber is true if the operation deletes a row or moves it to a new number, so that the old
	// number is no longer found.
	removesNumber bool
	// lastPageFirst is true if changing a row can unblock a later row, which a handler could then take.
	lastPageFirst bool
	// pagesByNumber is true if list can start after any number.
	pagesByNumber bool
	// search, if not nil, narrows the rows of list.
	search *searcher
	// list returns the next page of rows that match the filter.
	list        func(ctx context.Context, after int64) ([]rowStatus, error)
	read        func(ctx context.Context, seq int64) (rowStatus, error)
	apply       func(ctx context.Context, seqs ...int64) (outboxstore.Changed, error)
	listInbox   func(ctx context.Context, filter inboxstore.DeadFilter) ([]rowStatus, error) // inbox only
	outboxState outboxstore.State                                                            // outbox only; defaults to dead
	refusedHint string                                                                       // why the store may leave an accepted row unchanged
	dueHint     string                                                                       // printed if a skipped row is already due
	cancelHint  string                                                                       // printed if a skipped row is pending or scheduled
	changedHint string                                                                       // printed if any row was changed
	warning     string                                                                       // printed before the prompt
	// pauseHint, if not nil, returns a text that replaces changedHint, or "" if no consumer is paused.
	pauseHint func(ctx context.Context, consumers map[string]bool) string
	// failedFlag is the value of --failed, or nil if the command does not have that flag.
	failedFlag *bool
	// guardsReused is true if the operation skips "reused-" rows unless they are selected by number.
	guardsReused bool
}

func hasFailed(s rowStatus) bool { return s.failed }
func isDead(s rowStatus) bool    { return s.state == stateDead }
func isDelayed(s rowStatus) bool { return s.delayed }
func isReused(s rowStatus) bool  { return s.reused }

// hasDeadRow reports whether a row is stored as dead. Unlike isDead, it is true even if the broker
// has since redelivered the message and it is now running or processed.
func hasDeadRow(s rowStatus) bool { return s.dead }

// changedJSON is the output of retry, give-up, replay, edit, requeue, republish and discard.
type changedJSON struct {
	Asked   int `json:"asked"` // number of selected messages
	Changed int `json:"changed"`
	Skipped int `json:"skipped,omitempty"` // reused- rows that a replay by filter left dead; not part of asked
}

// maxListed is the most message numbers that a prompt lists. If messages are selected by filter, it
// is also the most unchanged messages that are reported individually.
const maxListed = 10

// interruptGrace is how long the current page may take after an interrupt. Canceling it immediately
// could lose the result of its commit, and the reported count would be too low.
const interruptGrace = 5 * time.Second

// runOperation reads the selected rows, asks for confirmation, and applies o to those whose state
// allows it. A row that starts to match the filter later is not changed, so the command ends even if
// replayed messages die again.
func runOperation(ctx context.Context, app *cli.App, cmd *cobra.Command, o operation, seqs []int64) error {
	if o.onlyFailed() {
		accepts := o.accepts
		o.wanted = stateRetrying
		o.accepts = func(s rowStatus) bool { return s.failed && accepts(s) }
	}

	selected, err := selectRows(ctx, app, o, seqs)
	if err != nil {
		return fmt.Errorf("nothing was %s: %w", o.participle, preferInterrupt(ctx, err))
	}

	noteFilters(app, cmd)
	o.search.noteExact()

	total := changedJSON{Asked: selected.asked}
	if len(seqs) == 0 {
		selected.reused, total.Skipped = o.skipReused(app, selected.reused)
	}

	if total.Asked == 0 {
		switch {
		case total.Skipped > 0:
			// skipReused has reported the rows that matched.
		case o.search != nil:
			o.search.explainEmpty(o.wanted)
		default:
			app.Notef("No %s messages match.", o.wanted)
		}

		return showChanged(app, o, total)
	}

	if len(selected.seqs) == 0 {
		o.explainSkipped(app, selected.skipped, "nothing was "+o.participle)
		if err := app.CanConfirm(); err != nil { // a script that lacks --yes fails in the same way in every state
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
	defer func() { app.AuditCommand(cmd, total.Changed) }() // also after an error

	limit := selected.skipped.limit
	var unchanged []rowStatus
	total.Changed, unchanged, err = o.applyPages(ctx, app, selected.seqs, limit)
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

	o.reportUnchanged(app, unchanged, len(selected.seqs)-total.Changed, limit)
	if total.Changed == 0 {
		return cli.ErrReported
	}
	if o.pauseHint != nil {
		o.changedHint = cmp.Or(o.pauseHint(ctx, selected.consumers), o.changedHint)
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

func (o operation) onlyFailed() bool { return o.failedFlag != nil && *o.failedFlag }

// confirm describes the selected rows, and asks for confirmation.
func (o operation) confirm(ctx context.Context, app *cli.App, selected *selectedRows) error {
	o.explainSkipped(app, selected.skipped, "it will not be "+o.participle)
	if o.failedFlag != nil && selected.healthy.n > 0 {
		app.Notef("Selected, but not retrying: %s. To select only failed messages, add --failed.",
			selected.healthy.describe())
	}
	if o.warning != "" {
		app.Notef("%s", o.warning)
	}

	o.warnOfReused(app, selected.reused)
	return app.Confirm(ctx, o.action, selected.accepted.describe())
}

// applyPages changes the rows page by page, and reports its progress. It returns the number of changed
// rows, also after an error, and up to limit unchanged rows.
func (o operation) applyPages(
	ctx context.Context,
	app *cli.App,
	seqs []int64,
	limit int,
) (total int, unchanged []rowStatus, _ error) {
	// After an interrupt, the current page gets interruptGrace to commit, and no further page starts.
	pageCtx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	stopWatching := context.AfterFunc(ctx, func() { time.AfterFunc(interruptGrace, cancel) })
	defer stopWatching()

	pages := slices.Collect(slices.Chunk(seqs, outboxstore.MaxPage))
	p := app.NewProgress(o.participle)

	if o.lastPageFirst {
		slices.Reverse(pages)
	}

	for _, page := range pages {
		if err := ctx.Err(); err != nil {
			return total, nil, err
		}

		changed, err := o.apply(pageCtx, page...)
		total += changed.Changed
		if err != nil {
			return total, nil, err
		}

		found, err := o.findUnchanged(ctx, page, changed.Changed, limit-len(unchanged))
		if err != nil {
			return total, nil, err
		}

		unchanged = append(unchanged, found...)
		p.Report(int64(total), int64(len(seqs)))
	}

	return total, unchanged, nil
}

// explain returns a sentence that reports the state of an unchanged row, followed by outcome.
func (o operation) explain(row rowStatus, outcome string) string {
	switch {
	case row.state == "":
		return row.describe(o.wanted) + "."
	case o.accepts(row):
		return fmt.Sprintf("Message %d is still %s; %s.", row.seq, row.state, outcome)
	case o.alreadyDue(row):
		return fmt.Sprintf("Message %d is %s and already due; %s.", row.seq, row.state, outcome)
	}

	return row.describe(o.wanted) + "; " + outcome + "."
}

// alreadyDue reports whether o is a retry command that skips row because it is already due.
func (o operation) alreadyDue(row rowStatus) bool {
	return o.dueHint != "" && (isHealthyAndDue(row.state) || row.state == stateRetrying)
}

// reportSkipped explains up to limit rows that the operation does not apply to.
func (o operation) reportSkipped(app *cli.App, rows []rowStatus, limit int, outcome string) {
	skipped := skippedRows{limit: limit}
	for _, row := range rows {
		skipped.add(row)
	}
	o.explainSkipped(app, skipped, outcome)
}

func (o operation) explainSkipped(app *cli.App, skipped skippedRows, outcome string) {
	for _, row := range skipped.first {
		app.Notef("%s", o.explain(row, outcome))
	}

	if skipped.rest.n > 0 {
		app.Notef("Also skipped: %s.", skipped.rest.describe())
	}

	// The hints depend only on the states.
	rest := convert(skipped.rest.states, func(state string) rowStatus { return rowStatus{state: state} })
	rows := slices.Concat(skipped.first, rest)
	if slices.ContainsFunc(rows, o.alreadyDue) {
		app.Notef("%s", o.dueHint)
	}

	isCancelable := func(s rowStatus) bool { return isHealthyAndDue(s.state) || s.state == stateScheduled }
	if o.cancelHint != "" && slices.ContainsFunc(rows, isCancelable) {
		app.Notef("%s", o.cancelHint)
	}

	o.noteRenumbering(app, rows)
}

const renumberedHint = "A message gets a new number when it is replayed or requeued. To look it up by message ID, run: watermill-inbox find ID"

// noteRenumbering explains that a replayed or requeued message gets a new number. It prints this
// hint if o applies to dead messages and one of rows was not found.
func (o operation) noteRenumbering(app *cli.App, rows []rowStatus) {
	if o.wanted == stateDead && slices.ContainsFunc(rows, func(row rowStatus) bool { return row.state == "" }) {
		app.Notef("%s", renumberedHint)
	}
}

// reportUnchanged reports the n messages that the store left unchanged after the user confirmed the
// operation. It prints the state of those in rows, and only a count for the rest.
func (o operation) reportUnchanged(app *cli.App, rows []rowStatus, n, limit int) {
	for _, row := range rows {
		app.Notef("%s", o.explain(row, "it was not "+o.participle))
	}

	if n != len(rows) {
		rest := pluralize(n-len(rows), "messages")
		if len(rows) == limit {
			app.Notef("Also not %s: %s.", o.participle, rest)
		} else { // findUnchanged had room for these rows, but did not find them
			app.Notef("Another process changed %s before this command did.", rest)
		}
	}

	if o.refusedHint != "" && slices.ContainsFunc(rows, o.accepts) {
		app.Notef("%s", o.refusedHint)
	}

	o.noteRenumbering(app, rows)
}

func showChanged(app *cli.App, o operation, changed changedJSON) error {
	return app.Print(changed, func(w io.Writer) {
		line := fmt.Sprintf("%d of %s %s", changed.Changed, pluralize(changed.Asked, "messages"), o.participle)
		if changed.Skipped > 0 {
			line += ", and " + pluralize(changed.Skipped, "reused- rows") + " skipped"
		}
		output.Row(w, line)
	})
}

// convert returns the result of f for each row.
func convert[Row, Result any](rows []Row, f func(Row) Result) []Result {
	results := make([]Result, len(rows))
	for i, row := range rows {
		results[i] = f(row)
	}
	return results
}

// withFailedFlag adds --failed to a command that also applies to healthy messages, and returns cmd.
func withFailedFlag(failed *bool, cmd *cobra.Command) *cobra.Command {
	cmd.Flags().BoolVar(failed, "failed", false,
		"limit the selection to messages that have failed since they were stored, replayed or requeued")
	cli.MarkFilters(cmd.Flags(), "failed")
	return cmd
}

// asDeletion makes cmd reject empty filters, which other commands ignore, and returns cmd.
func asDeletion(cmd *cobra.Command) *cobra.Command {
	cmd.Long += "\n\nAn empty filter is rejected, because an unset variable in a script would widen the deletion."
	cmd.Args = func(cmd *cobra.Command, _ []string) error { return rejectEmptyFilters(cmd) }
	return cmd
}

// selectionHelp ends the help of each bulk operation.
const selectionHelp = "\n\nSelect the messages by number, with filter flags, or with --all. The command changes up to\n" +
	"1,000 messages at a time. If you interrupt it, it reports how many it has changed, and you can run it again."

// pluralize returns n followed by the plural noun, or by its singular if n is 1.
func pluralize(n int, noun string) string {
	if n == 1 {
		noun = strings.TrimSuffix(noun, "s")
	}
	return strconv.Itoa(n) + " " + noun
}

// parseSeqs parses arguments as sequence numbers.
func parseSeqs(args []string) ([]int64, error) {
	seqs := make([]int64, len(args))
	for i, arg := range args {
		if err := cli.RejectJoinedLines(fmt.Sprint("argument ", i+1), arg); err != nil {
			return nil, err
		}

		n, err := strconv.ParseInt(arg, 10, 64)
		if err != nil || n < 1 {
			return nil, cli.Usagef("argument %d is not a message number; use \"list\" or \"watermill-inbox find ID\" to look up the number",
				i+1)
		}

		seqs[i] = n
	}

	return seqs, nil
}

// validateSelection requires message numbers, a filter or --all. Numbers cannot be combined with
// the other two.
func validateSelection(cmd *cobra.Command, filters []string, seqs []int64, all bool) error {
	filtered := false
	empty := ""
	for _, name := range filters {
		if !cmd.Flags().Changed(name) {
			continue
		}

		if cmd.Flags().Lookup(name).Value.String() == "" {
			empty = name
		} else {
			filtered = true
		}
	}

	nothingSelected := len(seqs) == 0 && !filtered && !all
	switch {
	case nothingSelected && empty != "": // an unset variable in a script would select everything
		return cli.Usagef("--%s is empty; set a value, or use --all to select all messages", empty)
	case len(seqs) > 0 && (filtered || all):
		return cli.Usagef("message numbers cannot be combined with filters or --all")
	case nothingSelected && cmd.Flags().Changed("failed"):
		return cli.Usagef("--failed only narrows a selection; add --all, --%s or message numbers", filters[0])
	case nothingSelected:
		return cli.Usagef("no messages selected; specify message numbers, a filter such as --%s, or --all; see %s --help",
			filters[0], cmd.CommandPath())
	}

	return nil
}
