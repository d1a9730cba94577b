package outboxstore

import (
	"context"
	"errors"
	"slices"

	"github.com/watermill-inbox/watermill-inbox/internal/base/backend"
	"github.com/watermill-inbox/watermill-inbox/internal/notify"
	"github.com/watermill-inbox/watermill-inbox/outboxstore/internal/cursor"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// This file tells the forwarders about rows that have become claimable. A claim does not read the index from its
// start, but resumes at a cursor, where the last claim stopped. A row that appears behind the cursor would wait for
// the next periodic search of all rows. Rewinding the cursor prevents that delay.
//
// Rewinds run after the commit. A claim before the commit cannot see the row, and would advance the cursor again.

// sqlOrdering records where claims resume. When rows or ordering keys become claimable, it rewinds
// those cursors and wakes the forwarders. The claim statements enforce the order within a key.
type sqlOrdering struct {
	work    *uow.UnitOfWork
	name    string // of the queue, in notifications
	wake    wakeSignal
	cursors cursor.Set
}

func newSQLOrdering(table *sqlTable) sqlOrdering {
	name := notify.Outbox
	if !table.isOutbox() {
		name = *table.scope
	}
	return sqlOrdering{work: table.db.Work(), name: name, wake: newWakeSignal()}
}

// afterCommit calls rewind and wakes the forwarders after the transaction of ctx commits.
//
// A joined transaction, which the application has begun and commits itself, has no commit hook. rewind is then never
// called. Forwarders find the rows through notifications that are repeated for a short time, or by polling.
func (o *sqlOrdering) afterCommit(ctx context.Context, rewind func()) error {
	err := o.work.AfterEnd(ctx, func(committed bool) {
		if !committed {
			return
		}

		rewind()
		o.wake.signal()
		backend.Of(o.work).Notifier().AnnounceUnlessLocal(ctx, o.name, o.wake) // wakes other processes
	})
	if errors.Is(err, uow.ErrJoined) {
		backend.Of(o.work).Notifier().AnnounceUncommitted(ctx, o.name)
		return nil
	}

	return err
}

// restart wakes this store's forwarders, and makes their next claim search all due times.
func (o *sqlOrdering) restart() {
	o.cursors.Restart()
	o.wake.signal()
}

// wakeEverywhere wakes the forwarders in this process and in others. Call it after an operator's
// change has committed.
func (o *sqlOrdering) wakeEverywhere(ctx context.Context) {
	o.restart()
	backend.Of(o.work).Notifier().AnnounceUnlessLocal(ctx, o.name, o.wake)
}

// wakeAfterCommit wakes this store's forwarders after the transaction commits. It also rewinds the
// claim scan to the earliest time in due, the due times of the new rows, so that the next claim
// does not skip a backdated row. updates run before the wake-up.
//
// Due times are in microseconds. If due is empty, no row was added, and nothing happens. The topics and ordering keys
// of envelopes select the cursors of filtered claims to update.
func (o *sqlOrdering) wakeAfterCommit(ctx context.Context, envelopes []Envelope, due []int64, updates ...func()) error {
	if len(due) == 0 {
		return nil
	}

	earliest := slices.Min(due)
	updates = append(o.rewindFiltered(envelopes, earliest), updates...)

	return o.afterCommit(ctx, func() {
		o.cursors.Rewind(earliest)
		for _, update := range updates {
			update()
		}
	})
}

// rewindKeys returns a function that makes the next claims find the new rows that have an ordering
// key. Call it after the commit.
func (o *sqlOrdering) rewindKeys(results []Result) func() {
	isNew := func(r Result) bool { return r.Outcome == Enqueued && r.Envelope.OrderingKey != "" }
	first := slices.IndexFunc(results, isNew) // sequence numbers follow the order of the envelopes
	if first < 0 {
		return func() {}
	}

	seq := results[first].Seq
	return func() { o.cursors.RewindKeys(seq) }
}

// rewindFiltered returns the functions that make filtered claims find the appended envelopes. Call
// them after the commit. earliest is their earliest due time.
//
// Each topic filter has its own cursor, which is updated only for the topics that it selects. A row without an
// ordering key rewinds it. For a row with a key, the key is queued instead, so that the claim need not search for it.
func (o *sqlOrdering) rewindFiltered(envelopes []Envelope, earliest int64) (updates []func()) {
	for _, scan := range o.cursors.Filtered() {
		var keys []string
		unkeyed := false
		for i := range envelopes {
			e := &envelopes[i]
			if !scan.Selects(e.Topic) {
				continue
			}

			if e.OrderingKey == "" {
				unkeyed = true
			} else {
				keys = append(keys, e.OrderingKey)
			}
		}

		if unkeyed {
			updates = append(updates, func() { scan.Rewind(earliest) })
		}
		if len(keys) > 0 {
			updates = append(updates, func() { scan.Enqueue(keys) })
		}
	}

	return updates
}
