package operator

import (
	"context"
	"slices"
	"time"
)

// ApplyConfirmed applies the action to the messages that the user has selected by number, or to the matching messages
// that o.Confirmed covers. In the second case, it stops after timeLimit or at a limit of the search; see
// [Result.ContinueAfter].
func (o Order) ApplyConfirmed(ctx context.Context, timeLimit time.Duration, opts ApplyOptions) (Result, error) {
	if opts.OnEligible == nil {
		opts.OnEligible = func(Row) {}
	}

	if len(o.Seqs) > 0 {
		return o.applyToSelected(ctx, opts)
	}
	return o.applyToMatching(ctx, time.Now().Add(timeLimit), opts)
}

// applyToSelected applies the action to the eligible messages among o.Seqs, and reports the others as unchanged.
func (o Order) applyToSelected(ctx context.Context, opts ApplyOptions) (result Result, err error) {
	seqs, err := o.Select(ctx, func(r Row, verdict Verdict) {
		if verdict == Eligible {
			opts.OnEligible(r)
			return
		}

		result.Asked++
		if len(result.Unchanged) < opts.MaxUnchanged {
			result.Unchanged = append(result.Unchanged, r)
		}
	})
	if err != nil {
		return Result{}, err
	}

	err = o.applyPages(ctx, seqs, opts, &result)
	return result, err
}

// applyToMatching scans the order's list, and applies the action to the confirmed messages of each step.
func (o Order) applyToMatching(ctx context.Context, deadline time.Time, opts ApplyOptions) (result Result, err error) {
	l, err := o.listToChange()
	if err != nil {
		return Result{}, err
	}

	// A retried message that fails again gets a later due time, so the scan can reach it twice. Dead messages need no
	// entry: a discarded one is gone, and a replayed one gets a new number, which the order does not cover.
	reached := map[int64]bool{}

	var continueAfter Cursor
	err = o.scan(ctx, l, o.Filter.After, func(found []Row, end Cursor) (bool, error) {
		remaining := slices.DeleteFunc(found, func(r Row) bool { return reached[r.Seq] || !o.AppliesTo(r) })
		for len(remaining) > 0 {
			page := remaining[:min(len(remaining), o.pageSize())]
			remaining = remaining[len(page):]

			if !o.isForDead() {
				for _, r := range page {
					reached[r.Seq] = true
				}
			}

			if err := o.applyToRows(ctx, page, opts, &result); err != nil {
				return false, err
			}

			// If time has run out within this step, continue after the page. Continuing at end, the cursor of the
			// whole step, would skip the remaining rows.
			if len(remaining) > 0 && time.Now().After(deadline) {
				continueAfter = page[len(page)-1].Cursor()
				return false, nil
			}
		}

		continueAfter = end
		return time.Now().Before(deadline), nil
	})
	if err != nil {
		return result, err
	}

	// A retried message can also fail again before the user continues. It must not be retried twice.
	result.Remaining = o.Confirmed
	result.Remaining.Listed = slices.DeleteFunc(slices.Clone(o.Confirmed.Listed), func(seq int64) bool { return reached[seq] })

	noneLeft := o.Confirmed.Listed != nil && len(result.Remaining.Listed) == 0
	if !noneLeft {
		result.ContinueAfter = continueAfter
	}

	return result, nil
}

// applyToRows applies the action to one page of rows whose state allows it, and adds the outcome to result.
func (o Order) applyToRows(ctx context.Context, page []Row, opts ApplyOptions, result *Result) error {
	var seqs []int64
	for _, r := range page {
		if o.judge(r) == SkippedRisk {
			result.Skipped.count(o.ReasonsToSkip(r))
			continue
		}

		opts.OnEligible(r)
		seqs = append(seqs, r.Seq)
	}

	return o.applyPages(ctx, numberSetOf(seqs), opts, result)
}

// listToChange returns the list that [Order.ApplyConfirmed] scans. That is the list that the user saw, with two
// exceptions, which scan by number:
//
//   - Replay. A replayed message goes to the end of its ordering key. The dead list starts with the latest
//     death, so replaying in that order would reverse the messages of a key.
//   - GiveUp. The retrying list is ordered by the last failure, so it would miss the messages that fail again
//     meanwhile. With a search or a time range, GiveUp uses that list anyway, because the scan by number cannot
//     apply their limits.
func (o Order) listToChange() (List, error) {
	needsListFilters := o.Filter.Range.IsSet() || o.Search != nil
	if o.Action == Replay || (o.Action == GiveUp && !needsListFilters) {
		l, _ := o.listByNumber() // both actions have one
		return l, nil
	}

	return o.listOfState()
}
