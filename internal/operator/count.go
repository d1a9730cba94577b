package operator

import (
	"cmp"
	"context"
	"fmt"
	"time"
)

// This file counts the messages for a confirmation that must answer within a time limit. It keeps counting and listing
// apart. Counting gives the number that the user sees, and may stop early with a lower bound. Listing records message
// numbers in [Confirmed.Listed], so that the action skips the messages that arrive later.

const (
	// SampleSize is the most messages in [Count.Sample].
	SampleSize = 5
	// MaxCounted is the limit at which counting stops, so that the cost of a count does not grow with the backlog.
	MaxCounted = 10_000
	// countTimeLimit is how long dead messages are counted. Counting goes on for longer until it has found a match.
	countTimeLimit = 150 * time.Millisecond
	// maxListedNumbers ends the listing of numbers, so that a form with them typically has less than the 1 MiB that
	// many proxies allow.
	maxListedNumbers = 500_000
)

// CountOptions limits [Order.Count].
type CountOptions struct {
	// From is the cursor at which an earlier count has stopped, or zero.
	From Cursor
	// CountTimeout limits the counting of dead messages and of the matches of a search. ListTimeout limits the reading
	// of message numbers.
	CountTimeout, ListTimeout time.Duration
}

// A Count describes the messages that an order applies to.
type Count struct {
	Total          int    // a lower bound if UncountedAfter is set
	Sample         []Row  // the first messages
	UncountedAfter Cursor // where counting stopped, if more messages may match

	// Risky counts the messages of Total whose replay may repeat an effect. Skipped counts those that a selection by
	// filter leaves out for that reason.
	Risky, Skipped RiskCounts

	// In a selection by number, Seqs holds the eligible numbers, which must replace those of the order. Ineligible holds
	// the other rows.
	Seqs       []int64
	Ineligible []Row

	// In a selection by filter, Confirmed must replace that of the order.
	Confirmed Confirmed
}

// add counts the eligible rows among found, and fills the sample from them. It returns their numbers.
func (count *Count) add(o Order, found []Row) (seqs []int64) {
	for _, r := range found {
		switch o.judge(r) {
		case SkippedRisk:
			count.Skipped.count(o.ReasonsToSkip(r))
		case Eligible:
			count.Risky.count(o.Risks(r))
			count.addEligible(r)
			seqs = append(seqs, r.Seq)
		}
	}
	return seqs
}

func (count *Count) addEligible(r Row) {
	count.Total++
	if len(count.Sample) < SampleSize {
		count.Sample = append(count.Sample, r)
	}
}

// Count describes the messages that o applies to now. It never counts a message whose state rules out the action.
//
// The action must skip the messages that enter the list after the user has seen the count. No column records when an
// unfinished message entered a list, so Count lists all their numbers, even after counting has stopped.
//
// The dead list is ordered by the time of death, which excludes most later messages. But a message can die before the
// count, and its transaction can commit afterward. It then appears among the newest dead messages, although the user
// never saw it. Count therefore also lists the numbers of the dead messages that it counts.
func (o Order) Count(ctx context.Context, opts CountOptions) (Count, error) {
	if len(o.Seqs) > 0 {
		return o.countSelected(ctx, opts)
	}

	// An order that is counted again has the numbers of its previous count.
	o.Confirmed = Confirmed{At: o.Confirmed.At, Last: o.Confirmed.Last}

	if o.Search == nil && !o.isForDead() {
		return o.countByListing(ctx, opts)
	}
	return o.countUpToLimit(ctx, opts)
}

// countSelected describes the messages that the user has selected by number.
func (o Order) countSelected(ctx context.Context, opts CountOptions) (count Count, err error) {
	ctx, cancel := context.WithTimeout(ctx, opts.ListTimeout)
	defer cancel()

	count.Seqs, err = o.Select(ctx, func(r Row, verdict Verdict) {
		if verdict != Eligible {
			count.Ineligible = append(count.Ineligible, r)
			return
		}

		count.addEligible(r)
		count.Risky.count(o.Risks(r))
	})
	return count, err
}

// countByListing counts unfinished messages without a search. All their numbers must be listed anyway, so that list
// gives the count.
func (o Order) countByListing(ctx context.Context, opts CountOptions) (count Count, err error) {
	l, err := o.listToChange()
	if err != nil {
		return count, err
	}

	count.Confirmed = o.Confirmed
	count.Confirmed.UnlistedAfter = opts.From
	err = o.listRemainingNumbers(ctx, l, opts, &count.Confirmed, count.addEligible)

	count.Total = len(count.Confirmed.Listed) // a scan can find a message twice, so the number of rows may be higher
	if count.Total == 0 {
		// If listing stopped before it found a message, the user can continue from there.
		count.UncountedAfter = count.Confirmed.UnlistedAfter
	}

	return count, err
}

// countUpToLimit counts dead messages or the matches of a search, until it reaches MaxCounted or a time limit. It also
// lists their numbers.
func (o Order) countUpToLimit(ctx context.Context, opts CountOptions) (count Count, err error) {
	l, err := o.listOfState()
	if err != nil {
		return count, err
	}

	counting, cancel := context.WithTimeout(ctx, opts.CountTimeout)
	defer cancel()

	began := time.Now()
	var seqs []int64
	err = o.scan(counting, l, cmp.Or(opts.From, o.Filter.After), func(found []Row, end Cursor) (bool, error) {
		seqs = append(seqs, count.add(o, found)...)
		count.UncountedAfter = end

		// countTimeLimit applies only after the first match, because there is nothing to confirm without one. It
		// does not apply to a search, which has its own time limit.
		hasTime := count.Total == 0 || o.Search != nil || time.Since(began) < countTimeLimit
		return count.Total < MaxCounted && hasTime, nil
	})

	moreMayMatch := !count.UncountedAfter.IsZero()

	// A search that times out after some progress is not an error. Its count is incomplete.
	searchCanContinue := o.Search != nil && moreMayMatch && timedOut(counting, err)
	if err != nil && !searchCanContinue {
		return count, err
	}

	count.Confirmed = o.Confirmed
	count.Confirmed.Listed = numberSetOf(seqs)
	count.Confirmed.UnlistedAfter = count.UncountedAfter
	if count.Total == 0 || !moreMayMatch || o.isForDead() {
		return count, nil
	}

	// A search of unfinished messages has stopped early. List the remaining numbers without searching them. The
	// content of a number never changes, so the action gets the same matches when it searches them later.
	o.Search = nil
	err = o.listRemainingNumbers(ctx, l, opts, &count.Confirmed, func(Row) {})
	return count, err
}

// listRemainingNumbers adds the eligible numbers that follow c.UnlistedAfter in l to c.Listed, and passes their rows to
// the function each. It stops at the end of the list, at maxListedNumbers numbers or at its timeout, and advances
// c.UnlistedAfter to that position, which is zero at the end of the list.
//
// A timeout is an error only if there is no progress to report.
func (o Order) listRemainingNumbers(ctx context.Context, l List, opts CountOptions, c *Confirmed, each func(Row)) error {
	ctx, cancel := context.WithTimeout(ctx, opts.ListTimeout)
	defer cancel()

	seqs := []int64(c.Listed)
	start := c.UnlistedAfter
	err := o.scan(ctx, l, start, func(found []Row, end Cursor) (bool, error) {
		for _, r := range found {
			if o.judge(r) == Eligible {
				each(r)
				seqs = append(seqs, r.Seq)
			}
		}

		c.UnlistedAfter = end
		return len(seqs) < maxListedNumbers, nil
	})

	c.Listed = numberSetOf(seqs)

	progressed := len(seqs) > 0 || c.UnlistedAfter != start
	if timedOut(ctx, err) && progressed {
		return nil
	}

	return err
}

// listOfState returns the list that the user saw.
func (o Order) listOfState() (List, error) {
	l, exists := o.Box.List(o.Filter.State)
	if !exists {
		return List{}, fmt.Errorf("the %s has no state %q", o.Box.name, o.Filter.State)
	}
	return l, nil
}
