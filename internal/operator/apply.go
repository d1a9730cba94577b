package operator

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// interruptGrace is how long the current page may take after the context is canceled. Canceling it immediately
// could lose the result of its commit, and the reported count would be too low.
const interruptGrace = 5 * time.Second

// ApplyOptions says what the caller wants to learn about an action.
type ApplyOptions struct {
	MaxUnchanged int               // the most rows in [Result.Unchanged]
	Progress     func(changed int) // if set, called after each page with the total so far
	OnEligible   func(Row)         // if set, [Order.ApplyConfirmed] calls it for each row before it passes it to the store
	OnSkipped    func(Row)         // if set, [Order.Apply] calls it for each row that has gained a risk since it was selected
}

// A Result says what an action has done. It also counts the changes that were committed before an error.
type Result struct {
	Asked, Changed int

	// Unchanged holds messages that were not changed, in their current state. It can miss some, for example one that
	// another process has changed meanwhile.
	Unchanged []Row

	// The other fields are set only by [Order.ApplyConfirmed].

	Skipped RiskCounts // see [SkippedRisk]; not part of Asked
	// ContinueAfter is not zero if the action has stopped at a limit. To continue, use it as the cursor of the filter,
	// and Remaining as the order's Confirmed.
	ContinueAfter Cursor
	Remaining     Confirmed
}

// Apply applies the action to the messages seqs, which [Order.Select] has returned, in pages of up to
// [outboxstore.MaxPage]. If ctx is canceled, it stops before the next page.
func (o Order) Apply(ctx context.Context, seqs []int64, opts ApplyOptions) (Result, error) {
	var result Result
	if !o.skipsRisks() {
		err := o.applyPages(ctx, seqs, opts, &result)
		return result, err
	}

	// A dead message keeps its number if a duplicate of it runs and dies too. That run may have succeeded, or committed
	// the dead hook, while the user was deciding. Each page is therefore judged again.
	for page := range slices.Chunk(seqs, o.pageSize()) {
		page, err := o.withoutRisks(ctx, page, opts.OnSkipped)
		if err != nil {
			return result, err
		}

		if err := o.applyPages(ctx, page, opts, &result); err != nil {
			return result, err
		}
	}

	return result, nil
}

// applyPages applies the action to the messages seqs, which are in ascending order, and adds the outcome to result.
func (o Order) applyPages(ctx context.Context, seqs []int64, opts ApplyOptions, result *Result) error {
	pageCtx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	stopWatching := context.AfterFunc(ctx, func() { time.AfterFunc(interruptGrace, cancel) })
	defer stopWatching()

	pages := slices.Collect(slices.Chunk(seqs, o.pageSize()))

	// Marking a message as dead unblocks the next one with its ordering key, which a handler could take before its own
	// page is changed.
	if o.Action == GiveUp {
		slices.Reverse(pages)
	}

	for _, page := range pages {
		if err := ctx.Err(); err != nil {
			return err
		}

		changed, succeeded, err := o.cancelOrChangePage(pageCtx, page)
		result.Asked += changed.Asked
		result.Changed += changed.Changed
		if err != nil {
			return err
		}

		unchanged, err := o.findUnchanged(ctx, page, changed.Changed, opts.MaxUnchanged-len(result.Unchanged))
		if err != nil {
			return err
		}
		if succeeded && len(unchanged) > 0 {
			unchanged[0].Succeeded = true
		}
		result.Unchanged = append(result.Unchanged, unchanged...)

		if opts.Progress != nil {
			opts.Progress(result.Changed)
		}
	}

	return nil
}

// pageSize returns the most messages that one call of the store changes.
func (o Order) pageSize() int {
	if o.Action == Cancel {
		return 1
	}
	return outboxstore.MaxPage
}

// cancelOrChangePage passes one page to the store. The page of a cancellation has one message, and succeeded reports that
// its handler's success has prevented the cancellation. The message's state does not show that.
func (o Order) cancelOrChangePage(ctx context.Context, page []int64) (changed outboxstore.Changed, succeeded bool, err error) {
	if o.Action == Cancel {
		return o.Box.cancel(ctx, page[0])
	}

	changed, err = o.changePage(ctx, page)
	return changed, false, err
}

// changePage passes one page of any other action than Cancel to the store.
func (o Order) changePage(ctx context.Context, page []int64) (outboxstore.Changed, error) {
	b := o.Box
	inInbox := b.inbox != nil

	switch {
	case o.Action == Replay && inInbox:
		return b.inbox.ReplayDead(ctx, page...)
	case o.Action == Replay:
		return b.outbox.Requeue(ctx, page...)
	case o.Action == Discard && inInbox:
		return b.inbox.DiscardDead(ctx, page...)
	case o.Action == Discard:
		return b.outbox.Discard(ctx, page...)
	case o.Action == Retry:
		return b.store.RetryNow(ctx, page...)
	case o.Action == GiveUp && inInbox:
		return b.inbox.GiveUp(ctx, page...)
	case o.Action == Republish && !inInbox:
		return b.outbox.Republish(ctx, page...)
	}

	return outboxstore.Changed{}, fmt.Errorf("the %s has no action %q", b.name, o.Action)
}

// findUnchanged returns up to limit rows of page that the action did not change. The stores return only the number of
// changed rows, so findUnchanged reads the rows again.
func (o Order) findUnchanged(ctx context.Context, page []int64, changed, limit int) ([]Row, error) {
	limit = min(limit, len(page)-changed)
	if limit <= 0 {
		return nil, nil
	}

	// If nothing was changed, the first rows are the answer.
	if changed == 0 {
		return o.Box.statuses(ctx, page[:limit])
	}

	candidates, err := o.worthRereading(ctx, page, limit)
	if err != nil {
		return nil, err
	}

	rows, err := o.Box.statuses(ctx, candidates)
	if err != nil {
		return nil, err
	}

	// A row is unchanged if the action still applies to it, or if it still exists although the action would have
	// deleted or renumbered it.
	rows = slices.DeleteFunc(rows, func(r Row) bool {
		notRemoved := o.Action.removesNumber() && r.Exists()
		return !o.AppliesTo(r) && !notRemoved
	})
	return rows[:min(len(rows), limit)], nil
}

// worthRereading narrows a page that was partly changed, because reading a large page row by row would be slow. A
// changed row leaves the action's list or is no longer eligible, so the result has up to limit eligible rows that the
// list still has. Without such a list, it has the first rows of the page.
func (o Order) worthRereading(ctx context.Context, page []int64, limit int) ([]int64, error) {
	if len(page) <= maxReadSingly {
		return page, nil
	}

	listed, hasList, err := o.findInList(ctx, page)
	if err != nil {
		return nil, err
	}
	if !hasList {
		return page[:maxReadSingly], nil
	}

	listed = slices.DeleteFunc(listed, func(r Row) bool { return !o.AppliesTo(r) })
	return numbersOf(listed[:min(len(listed), limit)]), nil
}
