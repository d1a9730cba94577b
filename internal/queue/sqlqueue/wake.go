package sqlqueue

import (
	"context"
	"errors"

	"github.com/watermill-inbox/watermill-inbox/internal/backend"
	"github.com/watermill-inbox/watermill-inbox/internal/db/notify"
	"github.com/watermill-inbox/watermill-inbox/internal/queue/cursor"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// This file tells the engines about rows that have become claimable. A claim does not read the index from its start,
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
// A wake-up signals this queue's engines through a channel. AnnounceUnlessLocal then notifies other processes
// through the database, unless an engine without a topic filter is watching that channel and so will claim the rows.

// Wake returns the channel that is signaled when rows may have become claimable. It buffers one signal, so a signal that
// is sent while the engine is busy is not lost.
func (q *Queue) Wake() <-chan struct{} { return q.wake }

// WakeAtCursors wakes an engine, whose next claim resumes where the last one stopped. It never blocks.
func (q *Queue) WakeAtCursors() {
	select {
	case q.wake <- struct{}{}:
	default: // a signal is already buffered
	}
}

// WakeUp wakes an engine, and makes its next claim search all rows.
func (q *Queue) WakeUp() {
	q.cursors.Restart()
	q.WakeAtCursors()
}

// WakeEverywhere calls WakeUp, and also notifies other processes. Call it after an operator's change has committed.
func (q *Queue) WakeEverywhere(ctx context.Context) {
	q.WakeUp()
	backend.Of(q.db.Work()).Notifier().AnnounceUnlessLocal(ctx, q.notifyName(), q.wake)
}

// Cursors returns the positions at which claims resume.
func (q *Queue) Cursors() *cursor.Set { return &q.cursors }

// RewindAndWakeAfterCommit registers a hook that calls rewind and wakes the engines after the transaction of ctx
// commits.
//
// A joined transaction, which the application has begun and commits itself, has no such hook, so rewind is never
// called. The time of its commit is unknown. AnnounceUncommitted therefore repeats a notification for a short time, and
// after that the engines find the rows by polling.
func (q *Queue) RewindAndWakeAfterCommit(ctx context.Context, rewind func()) error {
	err := backend.Of(q.db.Work()).AfterEnd(ctx, func(committed bool) {
		if !committed {
			return
		}

		rewind()
		q.WakeAtCursors()
		backend.Of(q.db.Work()).Notifier().AnnounceUnlessLocal(ctx, q.notifyName(), q.wake)
	})
	if errors.Is(err, uow.ErrJoined) {
		backend.Of(q.db.Work()).Notifier().AnnounceUncommitted(ctx, q.notifyName())
		return nil
	}

	return err
}

// notifyName identifies q in database notifications.
func (q *Queue) notifyName() string {
	if q.IsOutbox() {
		return notify.Outbox
	}
	return q.name
}
