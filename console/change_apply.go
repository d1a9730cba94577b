package console

import (
	"context"
	"slices"
	"time"

	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// This file applies an action, such as Replay or Discard, to the messages that a user has confirmed.
//
// The stores change messages by number, and report only how many they were asked to change and how many they
// changed. An action on all matching messages therefore scans the list for the numbers, and passes them on in
// chunks.

// changeResult is the result of one request.
type changeResult struct {
	// The embedded Changed has the counts Asked and Changed, so the latter is written Changed.Changed.
	outboxstore.Changed
	ids  []string // the IDs of the first messages, for the log
	next cursor   // where to continue, if the request reached a limit
	// seen holds the unfinished messages that the action has reached. A retried message that fails
	// again gets a later due time, so the scan can reach it twice.
	seen map[int64]bool

	Unchanged []string // one sentence per message that was not changed
	inspected int      // the messages read so far to write those sentences
}

// addIDs records the message IDs of rows for the audit log, up to maxLoggedIDs in total.
func (d *changeResult) addIDs(rows []row) {
	for _, r := range rows[:min(len(rows), maxLoggedIDs-len(d.ids))] {
		d.ids = append(d.ids, r.MessageID)
	}
}

// applyWorkOrder runs the action of o in chunks of up to 1,000 messages. s searches payloads and metadata, and is
// nil if the filter has no search. An action on all matching messages stops after changeTime, or when s reaches a
// limit. After an error, the result still counts the changes that were committed.
func (c *console) applyWorkOrder(ctx context.Context, o workOrder, s *searcher) (changeResult, error) {
	if len(o.Seqs) > 0 {
		return c.applyToSelected(ctx, o)
	}
	return c.applyToMatching(ctx, o, s)
}

// applyToSelected applies the action to the messages that the user has selected by number.
func (c *console) applyToSelected(ctx context.Context, o workOrder) (all changeResult, err error) {
	// The stores report only a count. To tell which messages were not changed, up to maxInspected of them are read
	// before the action, and compared afterward. This limit does not apply to the action, which gets all of o.Seqs.
	seqs := slices.Compact(slices.Sorted(slices.Values(o.Seqs)))
	seqs = seqs[:min(len(seqs), maxInspected)]
	before, err := o.box.readRows(ctx, seqs)
	if err != nil {
		return all, err
	}

	// The audit log omits the messages whose state rules out the action.
	all.addIDs(o.allowedByState(before))

	if o.Name == "cancel" {
		// Cancel has no store method for numbers. cancelEach gets a result for each message, so it needs no
		// comparison.
		err = c.cancelEach(ctx, o.box, &all, o.Seqs)
		return all, err
	}

	all.Changed, err = o.apply(ctx, o.Seqs...)
	if err != nil {
		return all, err
	}

	c.explainUnchanged(ctx, o, &all, seqs, before, all.Changed)
	return all, nil
}

// applyToMatching scans the order's list, and applies the action to the confirmed messages that match
// the filter. If it stops at a limit, the result has the cursor at which to continue.
func (c *console) applyToMatching(ctx context.Context, o workOrder, s *searcher) (all changeResult, err error) {
	deadline := time.Now().Add(changeTime)
	chunkSize := outboxstore.MaxPage
	if o.Name == "cancel" {
		chunkSize = 1 // each message takes a transaction, so check the time after each
	}

	all.seen = map[int64]bool{}

	// walk calls the function for each step of the scan, until it returns false. end is the cursor after that step,
	// and is zero at the end of the list. o.settled is the filter with its time limits fixed at the confirmation.
	err = c.walk(ctx, o.box, o.listToScan(s), o.settled(), s, func(found []row, end cursor) (bool, error) {
		// Keep the confirmed rows that the action can change, and that this request has not reached before.
		rest := slices.DeleteFunc(o.taken(found), func(r row) bool { return all.seen[r.Seq] })
		for len(rest) > 0 {
			chunk := rest[:min(len(rest), chunkSize)]
			rest = rest[len(chunk):]

			// A replay skips the dead messages that arrived with another message's ID, because it might repeat
			// that message's effect.
			rows, skipped := o.withoutReused(chunk)
			all.Skipped += skipped
			all.addIDs(rows)

			seqs := make([]int64, len(rows))
			for i, r := range rows {
				seqs[i] = r.Seq

				// Dead messages need no entry. A discarded message is gone, and a replayed message gets a new
				// number, which the order does not cover.
				if !o.Dead() {
					all.seen[r.Seq] = true
				}
			}

			if err := c.applyChunk(ctx, o, &all, seqs, rows); err != nil {
				return false, err
			}

			// Time has run out within this step. The cursor end would skip the rows in rest, so continue after the
			// chunk.
			if len(rest) > 0 && time.Now().After(deadline) {
				all.next = chunk[len(chunk)-1].cursor()
				return false, nil
			}
		}

		all.next = end
		return time.Now().Before(deadline), nil
	})
	if err != nil {
		all.next = cursor{} // the result page offers no Continue button after an error
		return all, err
	}

	return all, nil
}

// applyChunk applies the action to the messages seqs, and adds the result to all. before holds their
// rows as the scan has found them.
func (c *console) applyChunk(ctx context.Context, o workOrder, all *changeResult, seqs []int64, before []row) error {
	if o.Name == "cancel" {
		return c.cancelEach(ctx, o.box, all, seqs)
	}

	// The counts include the changes that the store committed before an error.
	changed, err := o.apply(ctx, seqs...)
	all.Asked += changed.Asked
	all.Changed.Changed += changed.Changed
	if err != nil {
		return err
	}

	c.explainUnchanged(ctx, o, all, seqs, before, changed)
	return nil
}
