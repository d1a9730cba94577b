package operator

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// maxReadSingly is the number of rows up to which an order reads each row with its own queries. With more rows,
// it first looks for them in the pages of its list, which takes far fewer queries.
const maxReadSingly = 100

// A Verdict says what an order does with a selected message.
type Verdict int

// The verdicts of [Order.Select].
const (
	Eligible    Verdict = iota // the action will be applied
	Ineligible                 // the message is gone, or its state rules out the action
	SkippedRisk                // a filter matched the message, but its replay may repeat an effect; see [Order.ReasonsToSkip]
)

// judge returns the verdict on a selected row.
func (o Order) judge(r Row) Verdict {
	switch {
	case !o.AppliesTo(r):
		return Ineligible
	case len(o.ReasonsToSkip(r)) > 0:
		return SkippedRisk
	}
	return Eligible
}

// Select reads all selected messages, and passes each to visit, in order of their numbers. It returns the numbers of
// the eligible ones for [Order.Apply], and retains nothing else, because a filter can match millions.
//
// This fixes the selection. A message that starts to match the filter later is not changed, so an action ends even if
// replayed messages die again.
func (o Order) Select(ctx context.Context, visit func(Row, Verdict)) (eligible []int64, err error) {
	add := func(rows []Row) {
		for _, r := range rows {
			verdict := o.judge(r)
			if verdict == Eligible {
				eligible = append(eligible, r.Seq)
			}
			visit(r, verdict)
		}
	}

	switch {
	case len(o.Seqs) > 0:
		err = o.selectNumbered(ctx, add)
	case o.Action == Republish:
		err = o.selectPublished(ctx, add)
	default:
		err = o.selectMatching(ctx, add)
	}
	if err != nil {
		return nil, err
	}

	return eligible, nil
}

// selectMatching passes the rows that match the filter and the search to add, page by page.
func (o Order) selectMatching(ctx context.Context, add func([]Row)) error {
	l, exists := o.listByNumber()
	if !exists {
		return fmt.Errorf("%s needs message numbers", o.Action)
	}

	l.isReadWhole = true
	return o.scan(ctx, l, Cursor{}, func(found []Row, _ Cursor) (bool, error) {
		add(found)
		return true, nil
	})
}

// selectPublished passes the matching messages that can be sent again to add. It reads from the latest publication back
// to the start of the time range, so older rows cost nothing.
func (o Order) selectPublished(ctx context.Context, add func([]Row)) error {
	scanPublished := scanFinished("forwarded")
	l := List{maxScanRows: outboxstore.MaxPage, isReadWhole: true}
	l.scan = func(ctx context.Context, b *Box, f Filter, rows int) ([]Row, Cursor, error) {
		found, end, err := scanPublished(ctx, b, f, rows)
		return slices.DeleteFunc(found, func(r Row) bool { return !o.AppliesTo(r) }), end, err
	}

	var all []Row
	err := o.scan(ctx, l, Cursor{}, func(found []Row, _ Cursor) (bool, error) {
		all = append(all, found...)
		return true, nil
	})
	if err != nil {
		return err
	}

	slices.SortFunc(all, func(a, b Row) int { return cmp.Compare(a.Seq, b.Seq) })
	add(all)
	return nil
}

// selectNumbered passes a row for each distinct number in o.Seqs to add, page by page.
func (o Order) selectNumbered(ctx context.Context, add func([]Row)) error {
	for seqs := range slices.Chunk(numberSetOf(slices.Clone(o.Seqs)), outboxstore.MaxPage) {
		var listed []Row
		if len(o.Seqs) > maxReadSingly {
			var err error
			listed, _, err = o.findInList(ctx, seqs)
			if err != nil {
				return err
			}
		}

		// A row that the list omits, for example because of its state, is read individually.
		listedSeqs := NumberSet(numbersOf(listed))
		others, err := o.Box.statuses(ctx, slices.DeleteFunc(slices.Clone(seqs), listedSeqs.has))
		if err != nil {
			return err
		}
		if err := o.Box.markOutcomes(ctx, others); err != nil {
			return err
		}

		rows := slices.Concat(listed, others)
		slices.SortFunc(rows, func(a, b Row) int { return cmp.Compare(a.Seq, b.Seq) })
		add(rows)
	}

	return nil
}

// findInList returns those of the messages seqs that are in the action's list by number, in ascending order. hasList is
// false if the action has no such list.
func (o Order) findInList(ctx context.Context, seqs NumberSet) (rows []Row, hasList bool, err error) {
	unfiltered := Order{Box: o.Box, Action: o.Action}
	l, hasList := unfiltered.listByNumber()
	if !hasList {
		return nil, false, nil
	}

	for len(seqs) > 0 {
		// No more rows than this can lie between the first and the last number.
		span := min(seqs[len(seqs)-1]-seqs[0], outboxstore.MaxPage-1) + 1

		found, end, err := l.scan(ctx, o.Box, Filter{After: Cursor{Seq: seqs[0] - 1}}, int(span))
		if err != nil {
			return nil, true, err
		}

		rows = append(rows, slices.DeleteFunc(found, func(r Row) bool { return !seqs.has(r.Seq) })...)
		if end.IsZero() {
			break
		}

		// Skip ahead to the next number that is wanted.
		next, _ := slices.BinarySearch(seqs, end.Seq+1)
		seqs = seqs[next:]
	}

	return rows, true, o.mark(ctx, rows)
}
