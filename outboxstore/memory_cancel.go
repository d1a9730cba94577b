package outboxstore

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/backend"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// This file implements Cancel and Reschedule for Memory. Either request is called an amendment. Memory imitates a
// database's row lock: an amendment is only recorded while its transaction is open, and changes the row on commit.

// Cancel withdraws a pending or scheduled message. See [Store.Cancel].
func (m *Memory) Cancel(ctx context.Context, topic, messageID string) (inbox.ChangeResult, error) {
	return amend(ctx, m, m.Validate(), amendment{topic: topic, messageID: messageID, cancel: true})
}

// Reschedule sets the due time of a pending or scheduled message. See [Store.Reschedule].
func (m *Memory) Reschedule(ctx context.Context, topic, messageID string, due time.Time) (inbox.ChangeResult, error) {
	return amend(ctx, m, m.Validate(), amendment{topic: topic, messageID: messageID, due: due})
}

// memoryLock holds a transaction's uncommitted amendments of one row. Other transactions see the
// row unchanged, and claims skip it.
type memoryLock struct {
	conn            uow.Conn
	amendments      []*amendment
	unresolvedCount int           // the number of amendments that are neither committed nor rolled back
	released        chan struct{} // closed when all amendments are committed or rolled back
}

var errRowLocked = errors.New("timed out waiting for another transaction that is changing the same message")

// amendRow cancels or reschedules a stored message. It first waits for any other transaction that is
// changing the same row. The change takes effect when the transaction of ctx commits. Without one, amendRow runs its
// own transaction.
func (m *Memory) amendRow(ctx context.Context, a amendment) (result inbox.ChangeResult, err error) {
	err = m.work.Do(sqlrun.JoinOrDetach(ctx, m.work), func(ctx context.Context) error {
		return m.retryWhileLocked(ctx, func() (lock *memoryLock, err error) {
			result, lock, err = m.tryAmend(ctx, &a)
			return lock, err
		})
	})
	return result, err
}

// retryWhileLocked calls try with m.mu held. If try returns another transaction's row lock, retryWhileLocked waits
// without m.mu until that lock is released, and calls try again. It gives up after LockWait in total, as a database
// would.
func (m *Memory) retryWhileLocked(ctx context.Context, try func() (*memoryLock, error)) error {
	timeout := time.NewTimer(m.limits.lockWait)
	defer timeout.Stop()

	for {
		m.mu.Lock()
		lock, err := try()
		m.mu.Unlock()

		if lock == nil {
			return err
		}

		select {
		case <-lock.released:
		case <-timeout.C:
			return errRowLocked
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// tryAmend locks the row, adds a to its uncommitted amendments, and registers [Memory.endAmendment] as a hook. It
// changes nothing if the row is missing, which gives the zero result, or can no longer be amended. If another
// transaction has amended the row, tryAmend returns that transaction's lock instead. The caller must hold m.mu.
func (m *Memory) tryAmend(ctx context.Context, a *amendment) (result inbox.ChangeResult, blocker *memoryLock, err error) {
	conn, err := m.work.Conn(ctx)
	if err != nil {
		return result, nil, err
	}

	// As in a database, the uncommitted row of another transaction is not found.
	row := m.byDedupKey[dedupKey{kind: "id", scope: a.topic, value: a.messageID}]
	if row == nil || row.inOtherTransaction(conn) {
		return result, nil, nil
	}

	if row.amendmentLock != nil && row.amendmentLock.conn != conn {
		return result, row.amendmentLock, nil
	}

	if result, unchangeable := a.resultIfUnchangeable(row.stateSeenBy(conn), row.neverReachedPublisher()); unchangeable {
		return result, nil, nil
	}

	// The hook is registered first, because only the hook can release the lock.
	if err := backend.Of(m.work).AfterEnd(ctx, func(committed bool) { m.endAmendment(row, a, committed) }); err != nil {
		return result, nil, fmt.Errorf("the memory outbox requires a transaction started by UnitOfWork.Do: %w", err)
	}

	if row.amendmentLock == nil {
		row.amendmentLock = &memoryLock{conn: conn, released: make(chan struct{})}
	}

	row.amendmentLock.amendments = append(row.amendmentLock.amendments, a)
	row.amendmentLock.unresolvedCount++

	return a.inTimeResult(), nil, nil
}

// endAmendment is the hook that runs when the transaction or savepoint of amendment a ends. It drops an amendment that
// was rolled back.
//
// Hooks do not run in the order of their registration, but a later amendment must override an earlier one. The last
// hook of the row therefore applies all committed amendments in order, unlocks the row, and wakes the forwarders.
func (m *Memory) endAmendment(row *memoryRow, a *amendment, committed bool) {
	m.mu.Lock()
	defer m.mu.Unlock()

	lock := row.amendmentLock
	now := time.Now()

	if !committed {
		lock.amendments = slices.DeleteFunc(lock.amendments, func(other *amendment) bool { return other == a })
	}

	lock.unresolvedCount--
	if lock.unresolvedCount > 0 {
		return
	}

	for _, a := range lock.amendments {
		if a.cancel {
			row.finish(Forwarded, now)
			row.canceled = true
			continue
		}

		row.due = slices.MaxFunc([]time.Time{a.due, now}, time.Time.Compare) // a past time means now
		row.envelope.DueAt = row.due

		// A message from Watermill's delay package repeats its due time in its metadata, so update that too.
		if _, delayed := row.envelope.Message.Metadata[delayedUntilKey]; delayed {
			maps.Copy(row.envelope.Message.Metadata, delayMetadata(a.due))
		}
	}

	row.amendmentLock = nil
	close(lock.released)
	m.wake.signal()
}

// neverReachedPublisher reports whether the row was never passed to a publisher.
//
// Only such a row can be amended, because the broker may already have any other. Requeue resets the attempts but keeps
// the error, so the error is checked too. errorErased shows that the row had an error before an erasure removed it.
func (r *memoryRow) neverReachedPublisher() bool {
	return r.attempt == 0 && r.lastError == "" && !r.errorErased
}

// storedState returns the state that the row would have in the outbox table.
func (r *memoryRow) storedState() State {
	if r.canceled {
		return stateCanceled
	}
	return r.state
}

// stateSeenBy returns the row's stored state as the transaction conn sees it. A transaction sees its own uncommitted
// cancellation, and other transactions do not.
func (r *memoryRow) stateSeenBy(conn uow.Conn) State {
	isCancel := func(a *amendment) bool { return a.cancel }
	if lock := r.amendmentLock; lock != nil && lock.conn == conn && slices.ContainsFunc(lock.amendments, isCancel) {
		return stateCanceled
	}
	return r.storedState()
}
