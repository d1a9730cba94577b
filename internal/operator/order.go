package operator

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/storage/msgstate"
)

// An Order is a user's instruction to apply an action to a set of messages.
type Order struct {
	Box    *Box
	Action Action

	// Seqs holds the numbers of the selected messages. If it is empty, the order is for all messages that match Filter
	// and Search. With numbers, only Filter.State applies.
	Seqs   []int64
	Filter Filter
	Search *Search // nil without a search

	// Included holds the risks for which a replay of all matching messages does not skip a message.
	Included []msgstate.Risk

	// Confirmed restricts an order for all matching messages to those that the user has seen. [Order.Select] needs none.
	Confirmed Confirmed
}

// Confirmed records what a list held when the user was asked to confirm an action. The list keeps changing while the
// user decides, and the same form can be submitted again much later.
type Confirmed struct {
	At   time.Time // messages that die later are excluded
	Last int64     // the highest message number at that time, or 0 if unknown; see [Box.LastNumber]

	// Listed, if set, holds the numbers of the messages that were in the list. If the list was too long to record in
	// full, UnlistedAfter is the cursor at which the recording stopped.
	Listed        NumberSet
	UnlistedAfter Cursor
}

// AppliesTo reports whether the state of r allows the action, and is the state that the order names, if any.
func (o Order) AppliesTo(r Row) bool {
	if !o.Action.appliesTo(r) {
		return false
	}

	// A message that was selected for canceling may have become due since the user saw its list.
	if o.Action == Cancel {
		return true
	}

	switch o.Filter.State {
	case "retrying":
		return r.HasFailed()
	case "scheduled":
		return !r.HasFailed()
	case "running":
		return r.HasExpiredLease()
	}

	return true
}

// isForDead reports whether the order applies to dead messages.
func (o Order) isForDead() bool { return o.Action == Replay || o.Action == Discard }

// LeavesRest reports whether a part of the list needs a confirmation of its own, because the list was too long to
// record. That is never so for dead messages; see [Order.wasConfirmed].
func (o Order) LeavesRest() bool { return !o.Confirmed.UnlistedAfter.IsZero() && !o.isForDead() }

// scan scans l for the order's messages after the cursor, and passes the rows of each step to the function each. They
// have the marks that the action's rules need, and omit the messages that entered the list after the confirmation.
func (o Order) scan(ctx context.Context, l List, after Cursor, each func([]Row, Cursor) (more bool, err error)) error {
	f := o.filterAtConfirmation()
	f.After = after

	return o.Box.Scan(ctx, l, f, o.Search, func(found []Row, end Cursor) (bool, error) {
		found = slices.DeleteFunc(found, func(r Row) bool { return !o.wasConfirmed(r) })
		if err := o.mark(ctx, found); err != nil {
			return false, err
		}
		return each(found, end)
	})
}

// markMatchesTimeout limits the queries that mark the matches of a search.
const markMatchesTimeout = 2 * time.Second

// mark adds the facts to rows that the action's rules depend on, and that the lists omit.
func (o Order) mark(ctx context.Context, rows []Row) error {
	lacksOutcomes := o.Action == Discard && o.Search.hasLimits()
	if o.Action != Replay && o.Action != Cancel && !lacksOutcomes {
		return nil
	}

	// A search can use up the time of ctx. Its matches must still be judged, or no request would ever advance.
	if _, hasDeadline := ctx.Deadline(); hasDeadline && o.Search.hasLimits() {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(context.WithoutCancel(ctx), markMatchesTimeout)
		defer cancel()
	}

	return o.Box.MarkRisks(ctx, rows)
}

// wasConfirmed reports whether r was in the list when the user was asked.
func (o Order) wasConfirmed(r Row) bool {
	c := o.Confirmed

	switch {
	// A higher number means that the message was stored or replayed later.
	case c.Last > 0 && r.Seq > c.Last:
		return false
	// Without recorded numbers, only c.Last and the filter restrict the action.
	case c.Listed == nil || c.Listed.has(r.Seq):
		return true
	}

	// The message was not recorded. If the whole list was, the message entered it later. If the recording stopped at
	// c.UnlistedAfter, an unfinished message may or may not have been there, so a second confirmation must cover it.
	if !o.isForDead() || c.UnlistedAfter.IsZero() {
		return false
	}

	// The dead list starts with the latest death. A message that follows c.UnlistedAfter therefore died before all the
	// recorded ones, and counts as confirmed.
	return cmp.Or(r.At.Compare(c.UnlistedAfter.At), cmp.Compare(r.Seq, c.UnlistedAfter.Seq)) < 0
}

// filterAtConfirmation returns the order's filter with its time limits fixed at the confirmation. Both the count and
// the action scan with this filter, so that the passing of time adds no messages that the user did not confirm.
func (o Order) filterAtConfirmation() Filter {
	f := o.Filter
	at := o.Confirmed.At
	if at.IsZero() {
		return f
	}

	// The query measures the minimum age from the current time. Adding the time since the confirmation excludes the
	// messages that died, or became old enough, after the user saw the count. The time can come from a server whose
	// clock is ahead, and the stores reject a negative age.
	if o.isForDead() {
		f.MinAge = max(0, f.MinAge+time.Since(at))
	}

	// A scheduled message enters the pending list when it becomes due, and a retrying message can enter a time
	// range by failing again. To exclude both, end the range at the confirmation, unless it already ends earlier.
	f.Range.Now = at.UTC().Truncate(time.Microsecond)
	endsAtConfirmation := f.State == "pending" || (f.State == "retrying" && f.Range.IsSet())
	if endsAtConfirmation && !f.Range.EndsBefore(f.Range.Now) {
		f.Range.To = f.Range.Now
	}

	f.skipsDueMessages = o.Action == Retry
	return f
}
