package outboxstore

import (
	"context"
	"errors"
	"slices"

	"github.com/watermill-inbox/watermill-inbox/internal/backend"
	"github.com/watermill-inbox/watermill-inbox/internal/db/notify"
	"github.com/watermill-inbox/watermill-inbox/internal/queue/cursor"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// This file tells the forwarders about rows that have become claimable. A claim does not read the index from its start,
// but resumes at a cursor, where the last claim stopped. A row that appears behind the cursor would wait for the next
// periodic search of all rows. Rewinding the cursor prevents that delay.
//
// There are three kinds of cursor:
//
//   - Claims without a topic filter resume at a due time for the rows without an ordering key.
//   - The same claims resume at a sequence number for the rows with an ordering key.
//   - Each topic filter has a separate cursor, with a due time and a queue of ordering keys to examine.
//
// Rewinds run after the commit. A claim before the commit cannot see the row, and would advance the cursor again.
//
// A wake-up signals this store's forwarders through a channel. AnnounceUnlessLocal then notifies other processes
// through the database, unless a forwarder without a topic filter is watching that channel and so will claim the rows.

// sqlOrdering records where claims resume. When rows or ordering keys become claimable, it rewinds
// those cursors and wakes the forwarders. The claim statements enforce the order within a key.
type sqlOrdering struct {
	work       *uow.UnitOfWork
	notifyName string // identifies the outbox or the inbox queue in database notifications
	wake       wakeSignal
	cursors    cursor.Set
}

func newSQLOrdering(table *sqlTable) sqlOrdering {
	name := notify.Outbox
	if !table.isOutbox() {
		name = *table.queueName
	}
	return sqlOrdering{work: table.db.Work(), notifyName: name, wake: newWakeSignal()}
}

// rewindAndWakeAfterCommit registers a hook that calls rewind and wakes the forwarders after the transaction of ctx
// commits.
//
// A joined transaction, which the application has begun and commits itself, has no such hook, so rewind is never
// called. The time of its commit is unknown. AnnounceUncommitted therefore repeats a notification for a short time, and
// after that the forwarders find the rows by polling.
func (o *sqlOrdering) rewindAndWakeAfterCommit(ctx context.Context, rewind func()) error {
	err := backend.Of(o.work).AfterEnd(ctx, func(committed bool) {
		if !committed {
			return
		}

		rewind()
		o.wake.signal()
		backend.Of(o.work).Notifier().AnnounceUnlessLocal(ctx, o.notifyName, o.wake)
	})
	if errors.Is(err, uow.ErrJoined) {
		backend.Of(o.work).Notifier().AnnounceUncommitted(ctx, o.notifyName)
		return nil
	}

	return err
}

// resetCursorsAndWake wakes this store's forwarders, and makes their next claim search all rows.
func (o *sqlOrdering) resetCursorsAndWake() {
	o.cursors.Restart()
	o.wake.signal()
}

// resetCursorsAndNotify calls resetCursorsAndWake, and also notifies other processes. Call it after an operator's
// change has committed.
func (o *sqlOrdering) resetCursorsAndNotify(ctx context.Context) {
	o.resetCursorsAndWake()
	backend.Of(o.work).Notifier().AnnounceUnlessLocal(ctx, o.notifyName, o.wake)
}

// announceRowsAfterCommit arranges that the forwarders find appended rows as soon as the transaction of ctx commits.
// After the commit, it rewinds the cursors to the earliest due time, so that the next claim does not skip a backdated
// row. It then calls updates, and wakes the forwarders.
//
// due holds the due times of the new rows, in microseconds. If it is empty, no row was added, and nothing happens. The
// topics and ordering keys of envelopes decide which topic filters' cursors change. updates are the caller's further
// changes to the cursors, such as the result of keyRewindFunc.
func (o *sqlOrdering) announceRowsAfterCommit(
	ctx context.Context, envelopes []Envelope, due []int64, updates ...func(),
) error {
	if len(due) == 0 {
		return nil
	}

	earliest := slices.Min(due)
	updates = append(o.filterRewindFuncs(envelopes, earliest), updates...)

	return o.rewindAndWakeAfterCommit(ctx, func() {
		o.cursors.Rewind(earliest)
		for _, update := range updates {
			update()
		}
	})
}

// keyRewindFunc changes nothing, but returns a function that the caller must run after the commit. That function moves
// the cursor for ordering keys back to the first new row with a key, so that the next claims find all such rows in
// results.
func (o *sqlOrdering) keyRewindFunc(results []Result) func() {
	isNewWithKey := func(r Result) bool { return r.Outcome == Enqueued && r.Envelope.OrderingKey != "" }
	first := slices.IndexFunc(results, isNewWithKey) // sequence numbers follow the order of the envelopes
	if first < 0 {
		return func() {}
	}

	seq := results[first].Seq
	return func() { o.cursors.RewindKeys(seq) }
}

// filterRewindFuncs changes nothing, but returns functions that the caller must run after the commit. They make the
// claims with a topic filter find the appended envelopes, whose earliest due time is earliest.
//
// A filter's cursor changes only for the topics that the filter selects. A row without an ordering key rewinds the
// cursor. For a row with a key, the key is queued instead, so that the claim need not search for it.
func (o *sqlOrdering) filterRewindFuncs(envelopes []Envelope, earliest int64) (updates []func()) {
	for _, filterCursor := range o.cursors.Filtered() {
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
