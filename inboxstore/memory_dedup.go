package inboxstore

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/backend"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// This file deduplicates deliveries for a Memory. A delivery inserts an inbox row, which stays locked by its
// transaction. A commit keeps the row, so later deliveries are duplicates. A rollback removes it. Another delivery
// of the same message waits for the transaction to end, as it would for a unique index in a database.
//
// "The lock" is the mutex that all components of a Memory share. It is distinct from a transaction's lock on a row.

// memoryDedup holds the inbox rows of a Memory, with their locks and leases.
type memoryDedup struct {
	mu      *sync.Mutex
	work    *uow.UnitOfWork
	records *memoryRecords
	changes *memoryChanges

	// applyChanges applies the committed calls of Cancel and Reschedule. Such a call cannot take effect while its own
	// transaction still locks the inbox row, so [memoryDedup.unlockNewRow] calls this function after unlocking the row.
	// The caller holds the lock.
	applyChanges func()

	lockWait time.Duration

	// rows holds each row under its message ID, and a second time under its idempotency key if it has one.
	rows map[identity]*memoryRow
}

// storeID returns a value that is unique to this Memory. A subscriber's lease carries the ID of its store, so a
// store can tell whether a delivered message comes from its own queues.
func (d *memoryDedup) storeID() any { return d }

// memoryRow is an inbox row. A committed row means that its message is processed, unless it has a lease, or an
// accepted message that is not finished.
type memoryRow struct {
	key        inbox.Key
	ids        []identity      // the row's keys in memoryDedup.rows; the message ID comes first
	recordedAt time.Time       // when the row was inserted or its message finished; retention is measured from it
	lockedBy   uow.Conn        // the open transaction that locks the row, or nil
	unlocked   chan struct{}   // closed when that transaction ends
	accepted   *memoryAccepted // set for an accepted message
	lease      *memoryLease    // set while the message is handled outside a transaction
}

// isAccepted reports whether the row belongs to an accepted message that is not processed yet.
func (r *memoryRow) isAccepted() bool { return r.accepted != nil && !r.accepted.finished }

// isProcessedOrAccepted reports whether the row is committed and its message is processed or accepted. The row may
// be nil.
func (r *memoryRow) isProcessedOrAccepted() bool {
	return r != nil && r.lockedBy == nil && r.lease == nil
}

// isProcessed reports whether the row is committed and its message is processed.
func (r *memoryRow) isProcessed() bool { return r.lockedBy == nil && r.lease == nil && !r.isAccepted() }

// isLocked reports whether an open transaction locks the row, or has fenced its accepted message.
func (r *memoryRow) isLocked() bool {
	return r.lockedBy != nil || (r.accepted != nil && r.accepted.fencedBy != nil)
}

// rowOf returns the row with the key's message ID or idempotency key, or nil. The caller holds the
// lock.
func (d *memoryDedup) rowOf(key inbox.Key) *memoryRow {
	for _, id := range identities(key) {
		if row := d.rows[id]; row != nil {
			return row
		}
	}
	return nil
}

// remove deletes a row. The caller holds the lock.
func (d *memoryDedup) remove(row *memoryRow) {
	for _, id := range row.ids {
		if d.rows[id] == row {
			delete(d.rows, id)
		}
	}
}

// TryBegin behaves like [Store.TryBegin].
func (m *Memory) TryBegin(ctx context.Context, key inbox.Key) (inbox.Outcome, error) {
	if err := m.Validate(); err != nil {
		return inbox.InFlight, errors.Join(key.Validate(), err)
	}

	opts, err := delivery.BeginOptionsIn(ctx, key)
	if err != nil {
		return inbox.InFlight, err
	}

	return m.tryBegin(ctx, key, opts)
}

// tryBegin implements [Memory.TryBegin] for a valid store.
func (m *Memory) tryBegin(ctx context.Context, key inbox.Key, opts delivery.BeginOptions) (inbox.Outcome, error) {
	// The queue fences an accepted message that it is delivering, and passes any other key to [memoryDedup.begin].
	outcome, err := m.queue.tryBegin(ctx, key, opts)
	if err != nil {
		return outcome, err
	}
	if outcome != inbox.Fresh || acceptedClaim(m.shared.storeID, key) != nil {
		return outcome, nil
	}

	if dead := m.dedup.undoInsertIfCompensated(ctx, key, opts); dead != nil {
		opts.Firsts.Add(key, compensatedOriginal(dead, key))
		return inbox.Duplicate, nil
	}

	return inbox.Fresh, nil
}

// begin inserts the inbox row for key in the transaction conn, and returns the outcome for TryBegin.
//
// For a duplicate, it adds the original message to opts.Firsts.
func (d *memoryDedup) begin(ctx context.Context, conn uow.Conn, key inbox.Key, opts delivery.BeginOptions) (inbox.Outcome, error) {
	row, outcome, err := d.insertOrWait(ctx, conn, key)

	// A timeout is not an error for TryBegin. The outcome is InFlight, because another delivery is still running.
	if errors.Is(err, errLockWait) {
		return outcome, nil
	}

	if err != nil {
		return outcome, err
	}

	if outcome == inbox.Fresh && d.undoInsertIfStale(ctx, row, opts) {
		return inbox.InFlight, nil
	}
	if outcome == inbox.Duplicate {
		opts.Firsts.Add(key, d.describeOriginal(conn, row, key))
	}

	return outcome, nil
}

// describeOriginal describes the original of a delivery that row has made a duplicate in the transaction conn. A row
// with the delivery's idempotency key takes precedence over row.
func (d *memoryDedup) describeOriginal(conn uow.Conn, row *memoryRow, key inbox.Key) delivery.First {
	d.mu.Lock()
	defer d.mu.Unlock()
	return cmp.Or(d.findOriginal(conn, key), row).asOriginalOf(key)
}

// findOriginal returns the processed or accepted row with the key's idempotency key, or else with its ID, or nil. It
// also sees the new rows of the transaction conn, which may be nil. The caller holds the lock.
func (d *memoryDedup) findOriginal(conn uow.Conn, key inbox.Key) (original *memoryRow) {
	for _, id := range identities(key) { // the idempotency key comes last
		row := d.rows[id]
		isOwn := row != nil && conn != nil && row.lockedBy == conn
		if isOwn || row.isProcessedOrAccepted() {
			original = row
		}
	}
	return original
}

// asOriginalOf describes the message in r to a later delivery with the given key. The caller holds the lock.
func (r *memoryRow) asOriginalOf(later inbox.Key) delivery.First {
	return delivery.First{MessageID: r.key.MessageID, Accepted: r.isAccepted(), Conflict: conflicts(r.key, later)}
}

// errLockWait is the equivalent of a database's lock timeout error.
var errLockWait = errors.New("inboxstore: timed out waiting for another transaction that holds the same message")

// insertOrWait inserts the inbox row for key, or returns the existing row that conflicts with it. If
// another transaction locks that row, it waits up to lockWait for it to end.
func (d *memoryDedup) insertOrWait(
	ctx context.Context,
	conn uow.Conn,
	key inbox.Key,
) (*memoryRow, inbox.Outcome, error) {
	timeout := time.NewTimer(d.lockWait)
	defer timeout.Stop()

	for {
		row, outcome, ended, err := d.insertOrFind(ctx, conn, key)
		if err != nil {
			return row, outcome, err
		}
		if ended == nil {
			return row, outcome, nil
		}

		select {
		case <-ended:
		case <-timeout.C:
			return nil, inbox.InFlight, errLockWait
		case <-ctx.Done():
			return nil, inbox.InFlight, ctx.Err()
		}
	}
}

// insertOrFind inserts the inbox row for key, or returns the existing row that conflicts with it. A match
// by message ID takes precedence over a match by idempotency key. If the outcome depends on another
// open transaction, ended is a channel that is closed when that transaction ends.
//
// It also deletes a conflicting row whose lease has expired, so that this delivery can take the message over. A new
// row stays locked by conn until that transaction ends.
func (d *memoryDedup) insertOrFind(
	ctx context.Context,
	conn uow.Conn,
	key inbox.Key,
) (row *memoryRow, outcome inbox.Outcome, ended <-chan struct{}, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()

	ids := identities(key)

	// Wait if another transaction is erasing the message. The message may have no inbox row to wait for until the
	// erasure takes effect.
	for _, c := range d.changes.pending {
		erasedByOther := c.pendingErasure != nil && c.conn != conn && c.identity() == ids[0] // the message ID
		if erasedByOther {
			return nil, inbox.InFlight, c.ended, nil
		}
	}

	// row becomes the first match, which is returned as the original. deciding is the row that determines the outcome.
	// The two differ only if the first match has a lease.
	var deciding *memoryRow
	for _, id := range ids {
		existing, exists := d.rows[id]
		if !exists {
			continue
		}

		if _, expired := existing.leaseLeft(); expired && existing.lockedBy == nil {
			d.remove(existing)
			continue
		}

		if row == nil {
			row = existing
			deciding = existing
		} else if row.lease != nil && (existing.lockedBy == nil || existing.lockedBy == conn) {
			// The message ID matched a row whose handler is still running under a lease and may
			// fail. The row with the same idempotency key decides the outcome instead, unless another
			// transaction locks it.
			deciding = existing
		}
	}

	if row != nil {
		switch {
		case deciding.lockedBy != nil && deciding.lockedBy != conn: // another transaction locks it
			return row, inbox.InFlight, deciding.unlocked, nil
		case deciding.lockedBy == nil && deciding.lease != nil: // a handler runs under a lease
			return row, inbox.InFlight, nil, nil
		default:
			return row, inbox.Duplicate, nil, nil
		}
	}

	row = &memoryRow{key: key, ids: ids, recordedAt: time.Now(), lockedBy: conn, unlocked: make(chan struct{})}
	err = backend.Of(d.work).AfterEnd(ctx, func(committed bool) { d.unlockNewRow(row, committed) })
	if err != nil {
		return nil, inbox.InFlight, nil, errors.Join(errors.New("inboxstore: the memory store needs a transaction that the unit of work started, not a joined transaction"), err)
	}

	for _, id := range ids {
		d.rows[id] = row
	}

	return row, inbox.Fresh, nil, nil
}

// unlockNewRow unlocks a new row when its transaction ends, and deletes it after a rollback. It then wakes the
// deliveries that wait for the row, and applies the calls of Cancel and Reschedule that its lock has held up.
func (d *memoryDedup) unlockNewRow(row *memoryRow, committed bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	row.lockedBy = nil
	if !committed {
		d.remove(row)
	}
	close(row.unlocked)
	d.applyChanges()
}

// undoInsertIfStale reports whether row, which the caller has just inserted, belongs to a delivery from the retry queue
// that has lost its lease. If so, it deletes the row, and the handler must not run.
//
// A retry has no inbox row, so a successful insert does not show that it is still wanted. Another subscriber may
// have taken it over and marked it as dead, or it may have been processed and then purged.
func (d *memoryDedup) undoInsertIfStale(ctx context.Context, row *memoryRow, opts delivery.BeginOptions) (stale bool) {
	claim := retryClaim(ctx, d.storeID(), row.key, opts)
	id := row.ids[0]

	d.mu.Lock()
	defer d.mu.Unlock()

	if claim == nil {
		return false
	}

	retry := d.records.retrying[id]
	stillLeased := retry != nil && retry.leaseToken == claim.lease.Receipt

	// A middleware can ack before the handler runs, and that ack deletes the retry. The handler must still run
	// then.
	if stillLeased || claim.isAcked() {
		return false
	}

	d.remove(row)
	return true
}

// Complete does nothing, like [Store.Complete].
func (m *Memory) Complete(context.Context, inbox.Key) error { return nil }

// Abandon behaves like [Store.Abandon].
func (m *Memory) Abandon(_ context.Context, key inbox.Key) (bool, error) {
	if err := m.requireInit(); err != nil {
		return false, err
	}
	return m.dedup.isUnprocessed(key), nil
}

// isUnprocessed reports whether the key's message ID has no inbox row, or only that of an accepted, leased or different
// message. Abandon uses it to tell whether a failed handler has committed nevertheless.
func (d *memoryDedup) isUnprocessed(key inbox.Key) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	row, found := d.rows[messageIdentityOf(key)]
	return !found || row.isAccepted() || row.lease != nil || conflicts(row.key, key)
}

// TryBeginBatch implements [storeapi.Dedup]. It does not wait for other deliveries: a message that another
// transaction is handling is reported as [inbox.InFlight].
func (m memoryProtocol) TryBeginBatch(ctx context.Context, keys []inbox.Key, opts delivery.BeginOptions) ([]inbox.Outcome, error) {
	if err := m.Validate(); err != nil {
		return nil, err
	}
	return fenceOrBegin(ctx, m.shared.storeID, keys, m.queue.fenceBatch, func(ctx context.Context, keys []inbox.Key) ([]inbox.Outcome, error) {
		return m.dedup.beginBatch(ctx, keys, opts)
	})
}

// beginBatch inserts the inbox rows of keys in the transaction of ctx, and returns one outcome for each key. Unlike
// begin, it never waits: a row that another transaction locks gives InFlight. b.rows omits the keys that repeat an
// earlier key of the batch, and b.resolveRepeats fills in their results.
func (d *memoryDedup) beginBatch(
	ctx context.Context,
	keys []inbox.Key,
	opts delivery.BeginOptions,
) ([]inbox.Outcome, error) {
	b, err := newKeyBatch(keys)
	if err != nil {
		return nil, err
	}

	conn, err := d.work.Conn(ctx)
	if err != nil {
		return nil, err
	}

	for _, row := range b.rows {
		inboxRow, outcome, _, err := d.insertOrFind(ctx, conn, keys[row.slot])
		if err != nil {
			return nil, err
		}
		if outcome == inbox.Fresh && d.undoInsertIfStale(ctx, inboxRow, opts) {
			outcome = inbox.InFlight
		}

		b.results[row.slot] = outcome
		if outcome == inbox.Duplicate {
			b.originals[row.slot] = d.describeOriginal(conn, inboxRow, keys[row.slot])
		}
		if outcome != inbox.Fresh {
			continue
		}

		if dead := d.undoInsertIfCompensated(ctx, keys[row.slot], opts); dead != nil {
			b.results[row.slot] = inbox.Duplicate
			b.originals[row.slot] = compensatedOriginal(dead, keys[row.slot])
		}
	}

	d.lookUpRepeats(conn, b, b.resolveRepeats())
	return b.finish(opts.Firsts), nil
}

// lookUpRepeats behaves like [sqlDedup.findConflicts].
func (d *memoryDedup) lookUpRepeats(conn uow.Conn, b *keyBatch, slots []int) {
	d.mu.Lock()
	defer d.mu.Unlock()

	for _, slot := range slots {
		if row := d.findOriginal(conn, b.keys[slot]); row != nil {
			b.results[slot] = inbox.Duplicate
			b.originals[slot] = row.asOriginalOf(b.keys[slot])
		}
	}
}

// Seen implements [storeapi.Dedup].
func (m memoryProtocol) Seen(_ context.Context, key inbox.Key, firsts *delivery.Firsts) (bool, error) {
	if err := errors.Join(key.Validate(), m.requireInit()); err != nil {
		return false, err
	}

	if key.Claim != nil { // a claimed message has an inbox row but is not processed yet
		return false, nil
	}
	return m.dedup.seen(key, firsts), nil
}

// seen reports whether a committed row shows the message as processed or accepted. If so, it also adds the
// original message to firsts.
func (d *memoryDedup) seen(key inbox.Key, firsts *delivery.Firsts) bool {
	d.mu.Lock()
	defer d.mu.Unlock()

	var noTransaction uow.Conn
	row := d.findOriginal(noTransaction, key)
	if row == nil {
		return false
	}

	firsts.Add(key, row.asOriginalOf(key))
	return true
}

// NameConsumer implements [storeapi.Renames]. It only copies a pause, and always returns false, because Memory
// does not track the rows of former names.
func (m memoryProtocol) NameConsumer(_ context.Context, consumer, former string) (bool, error) {
	m.operator.pauses.Rename(former, consumer)
	return false, nil
}

// SeenFormerly implements [storeapi.Renames]. It always returns false, because Memory does not track the rows of
// former names.
func (m memoryProtocol) SeenFormerly(context.Context, inbox.Key, string, *delivery.Firsts) (bool, error) {
	return false, nil
}
