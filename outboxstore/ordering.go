package outboxstore

import (
	"context"
	"slices"

	"github.com/watermill-inbox/watermill-inbox/internal/queue/sqlqueue"
)

// This file works out which of a queue's cursors must move back, so that claims find appended or rescheduled rows.
// [sqlqueue.Queue.RewindAndWakeAfterCommit] applies that after the commit.

// announceRowsAfterCommit arranges that the forwarders find appended rows as soon as the transaction of ctx commits.
// After the commit, it rewinds the cursors to the earliest due time, so that the next claim does not skip a backdated
// row. It then calls updates, and wakes the forwarders.
//
// due holds the due times of the new rows, in microseconds. If it is empty, no row was added, and nothing happens. The
// topics and ordering keys of envelopes decide which topic filters' cursors change. updates are the caller's further
// changes to the cursors, such as the result of keyRewindFunc.
func announceRowsAfterCommit(
	ctx context.Context, q *sqlqueue.Queue, envelopes []Envelope, due []int64, updates ...func(),
) error {
	if len(due) == 0 {
		return nil
	}

	earliest := slices.Min(due)
	updates = append(filterRewindFuncs(q, envelopes, earliest), updates...)

	return q.RewindAndWakeAfterCommit(ctx, func() {
		q.Cursors().Rewind(earliest)
		for _, update := range updates {
			update()
		}
	})
}

// keyRewindFunc changes nothing, but returns a function that the caller must run after the commit. That function moves
// the cursor for ordering keys back to the first new row with a key, so that the next claims find all such rows in
// results.
func keyRewindFunc(q *sqlqueue.Queue, results []Result) func() {
	isNewWithKey := func(r Result) bool { return r.Outcome == Enqueued && r.Envelope.OrderingKey != "" }
	first := slices.IndexFunc(results, isNewWithKey) // sequence numbers follow the order of the envelopes
	if first < 0 {
		return func() {}
	}

	seq := results[first].Seq
	return func() { q.Cursors().RewindKeys(seq) }
}

// filterRewindFuncs changes nothing, but returns functions that the caller must run after the commit. They make the
// claims with a topic filter find the appended envelopes, whose earliest due time is earliest.
//
// A filter's cursor changes only for the topics that the filter selects. A row without an ordering key rewinds the
// cursor. For a row with a key, the key is queued instead, so that the claim need not search for it.
func filterRewindFuncs(q *sqlqueue.Queue, envelopes []Envelope, earliest int64) (updates []func()) {
	for _, filterCursor := range q.Cursors().Filtered() {
		var keys []string
		unkeyed := false
		for i := range envelopes {
			e := &envelopes[i]
			if !filterCursor.Selects(e.Topic) {
				continue
			}

			if e.OrderingKey == "" {
				unkeyed = true
			} else {
				keys = append(keys, e.OrderingKey)
			}
		}

		if unkeyed {
			updates = append(updates, func() { filterCursor.Rewind(earliest) })
		}
		if len(keys) > 0 {
			updates = append(updates, func() { filterCursor.EnqueueKeys(keys) })
		}
	}

	return updates
}
