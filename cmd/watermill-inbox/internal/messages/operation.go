package messages

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/cli"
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
	list func(ctx context.Context, after int64) ([]rowStatus, error)
	// read returns the status of one row, in any state.
	read func(ctx context.Context, seq int64) (rowStatus, error)
	// apply changes up to one page of rows.
	apply func(ctx context.Context, seqs ...int64) (outboxstore.Changed, error)

	// listInbox is the query from which inboxOperationCommand builds list.
	listInbox func(ctx context.Context, filter inboxstore.DeadFilter) ([]rowStatus, error)
	// outboxState is the stored state from which outboxOperationCommand builds list. It defaults to dead.
	outboxState outboxstore.State

	refusedHint string // why the store may leave an accepted row unchanged
	dueHint     string // printed if a skipped row is already due
	cancelHint  string // printed if a skipped row is pending or scheduled
	changedHint string // printed if any row was changed
	warning     string // printed before the prompt
	// pauseHint, if not nil, returns a text that replaces changedHint, or "" if no consumer is paused.
	pauseHint func(ctx context.Context, consumers map[string]bool) string

	// failedFlag is the value of --failed, or nil if the command does not have that flag.
	failedFlag *bool
	// guardsReused is true if the operation skips "reused-" rows unless they are selected by number.
	// Such a row holds a payload that arrived with the ID of another message.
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
	o.search.suggestIgnoreCase()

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

	// Rows were selected, but the operation applies to none of them.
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
