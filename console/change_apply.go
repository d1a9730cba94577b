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
	counts        outboxstore.Changed
	messageIDs    []string // the IDs of the first messages, for the log
	continueAfter cursor   // where to continue, if the request reached a limit
	// visitedSeqs holds the unfinished messages that the action has reached. A retried message that fails
	// again gets a later due time, so the scan can reach it twice.
	visitedSeqs map[int64]bool

	Unchanged   []string // one sentence per message that was not changed
	rereadCount int      // the messages read so far to write those sentences
}

// addIDs records the message IDs of rows for the audit log, up to maxLoggedIDs in total.
func (result *changeResult) addIDs(rows []row) {
	for _, r := range rows[:min(len(rows), maxLoggedIDs-len(result.messageIDs))] {
		result.messageIDs = append(result.messageIDs, r.MessageID)
	}
}

// applyWorkOrder runs the action of o in chunks of up to 1,000 messages. s searches payloads and metadata, and is
// nil if the filter has no search. An action on all matching messages stops after changeTimeLimit, or when s reaches a
// limit. After an error, the result still counts the changes that were committed.
func (c *console) applyWorkOrder(ctx context.Context, o workOrder, s *searcher) (changeResult, error) {
	if len(o.Seqs) > 0 {
		return c.applyToSelected(ctx, o)
	}
	return c.applyToMatching(ctx, o, s)
}

// applyToSelected applies the action to the messages that the user has selected by number.
func (c *console) applyToSelected(ctx context.Context, o workOrder) (result changeResult, err error) {
	// The stores report only a count. To tell which messages were not changed, up to maxReread of them are read
	// before the action, and compared afterward. This limit does not apply to the action, which gets all of o.Seqs.
	seqs := slices.Compact(slices.Sorted(slices.Values(o.Seqs)))
	seqs = seqs[:min(len(seqs), maxReread)]
	before, err := o.box.readRows(ctx, seqs)
	if err != nil {
		return result, err
	}

	// The audit log omits the messages whose state rules out the action.
	result.addIDs(o.rowsInApplicableState(before))

	if o.Name == "cancel" {
		// Cancel has no store method for numbers. cancelEach gets a result for each message, so it needs no
		// comparison.
		err = c.cancelEach(ctx, o.box, &result, o.Seqs)
		return result, err
	}

	result.counts, err = o.apply(ctx, o.Seqs...)
	if err != nil {
		return result, err
	}

	c.explainUnchanged(ctx, o, &result, seqs, before, result.counts)
	return result, nil
}

// applyToMatching scans the work order's list, and applies the action to the confirmed messages that match
// the filter. If it stops at a limit, the result has the cursor at which to continue.
func (c *console) applyToMatching(ctx context.Context, o workOrder, s *searcher) (result changeResult, err error) {
	deadline := time.Now().Add(changeTimeLimit)
	chunkSize := outboxstore.MaxPage
	if o.Name == "cancel" {
		chunkSize = 1 // each message takes a transaction, so check the time after each
	}

	result.visitedSeqs = map[int64]bool{}

	list := o.listToScan(s)
	err = c.scanInSteps(ctx, o.box, list, o.filterAtConfirmation(), s, func(found []row, end cursor) (bool, error) {
		if o.Name == "replay" {
			if err := o.box.markDisplaced(ctx, found); err != nil {
				return false, err
			}
		}

		// Keep the confirmed rows that the action can change, and that this request has not reached before.
		remaining := slices.DeleteFunc(o.keepConfirmedRows(found), func(r row) bool { return result.visitedSeqs[r.Seq] })
		for len(remaining) > 0 {
			chunk := remaining[:min(len(remaining), chunkSize)]
			remaining = remaining[len(chunk):]

			// A replay skips the dead messages that arrived with another message's ID, because it might repeat
			// that message's effect.
			rows, skipped := o.withoutReused(chunk)
			result.counts.Skipped += skipped
			result.addIDs(rows)

			seqs := make([]int64, len(rows))
			for i, r := range rows {
				seqs[i] = r.Seq

				// Dead messages need no entry. A discarded message is gone, and a replayed message gets a new
				// number, which the work order does not cover.
				if !o.Dead() {
					result.visitedSeqs[r.Seq] = true
				}
			}

			if err := c.applyChunk(ctx, o, &result, seqs, rows); err != nil {
				return false, err
			}

			// If time has run out within this step, continue after the chunk. Continuing at end, the cursor of the
			// whole step, would skip the remaining rows.
			if len(remaining) > 0 && time.Now().After(deadline) {
				result.continueAfter = chunk[len(chunk)-1].cursor()
				return false, nil
			}
		}

		result.continueAfter = end
		return time.Now().Before(deadline), nil
	})
	if err != nil {
		result.continueAfter = cursor{} // the result page offers no Continue button after an error
		return result, err
	}

	return result, nil
}

// applyChunk applies the action to the messages seqs, and adds the outcome to result. before holds their
// rows as the scan has found them.
func (c *console) applyChunk(ctx context.Context, o workOrder, result *changeResult, seqs []int64, before []row) error {
	if o.Name == "cancel" {
		return c.cancelEach(ctx, o.box, result, seqs)
	}

	// The counts include the changes that the store committed before an error.
	changed, err := o.apply(ctx, seqs...)
	result.counts.Asked += changed.Asked
	result.counts.Changed += changed.Changed
	if err != nil {
		return err
	}

	c.explainUnchanged(ctx, o, result, seqs, before, changed)
	return nil
}
