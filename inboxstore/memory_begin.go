package inboxstore

import (
	"context"
	"crypto/rand"
	"errors"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// TryBegin behaves like [Store.TryBegin].
func (m *Memory) TryBegin(ctx context.Context, key inbox.Key) (inbox.Outcome, error) {
	if err := errors.Join(key.Validate(), m.Validate()); err != nil {
		return inbox.InFlight, err
	}
	conn, err := m.work.Conn(ctx)
	if err != nil {
		return inbox.InFlight, err
	}
	if c := claimOf(m, key); c != nil {
		return m.fence(ctx, key, c)
	}
	row, outcome, err := m.take(ctx, conn, key)
	if errors.Is(err, errLockWait) {
		return outcome, nil
	}
	opts, _ := delivery.StoreOptionsIn[delivery.BeginOptions](ctx)
	if outcome == inbox.Fresh && m.discardStale(ctx, row, opts) {
		return inbox.InFlight, nil
	}
	if err == nil && outcome == inbox.Duplicate {
		inbox.TellFirst(ctx, key, m.first(row))
	}
	return outcome, err
}

// first describes the original message that row records, for reporting to a duplicate delivery.
func (m *Memory) first(row *memoryRow) inbox.First {
	m.mu.Lock()
	defer m.mu.Unlock()
	return inbox.First{MessageID: row.key.MessageID, Accepted: row.unhandled()}
}

// errLockWait is the equivalent of a database's lock timeout error.
var errLockWait = errors.New("inboxstore: timed out waiting for another transaction that holds the same message")

// take inserts the inbox row for key, or returns the existing row that conflicts with it. If
// another transaction locks that row, take waits up to lockWait for it to end.
func (m *Memory) take(ctx context.Context, conn uow.Conn, key inbox.Key) (*memoryRow, inbox.Outcome, error) {
	timeout := time.NewTimer(m.lockWait)
	defer timeout.Stop()
	for {
		row, outcome, ended, err := m.deduplicate(ctx, conn, key)
		if err != nil || ended == nil {
			return row, outcome, err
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

// deduplicate inserts the inbox row for key, or returns the existing row that conflicts with it. A match
// by message ID takes precedence over a match by idempotency key. If the outcome depends on another
// open transaction, ended is a channel that is closed when that transaction ends.
func (m *Memory) deduplicate(ctx context.Context, conn uow.Conn, key inbox.Key) (row *memoryRow, found inbox.Outcome, ended <-chan struct{}, err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	ids := identities(key)
	for _, c := range m.changes {
		if c.then != nil && c.conn != conn && c.identity() == ids[0] { // an uncommitted erasure locks the message
			return nil, inbox.InFlight, c.ended, nil
		}
	}
	var deciding *memoryRow // the row that determines the outcome
	for _, id := range ids {
		there, taken := m.rows[id]
		if !taken {
			continue
		}
		if _, expired := there.leased(); expired && there.owner == nil {
			m.remove(there)
			continue
		}
		if row == nil {
			row, deciding = there, there
		} else if row.lease != nil && (there.owner == nil || there.owner == conn) {
			// The message ID matched a row whose handler is still running under a lease and may
			// fail. The row with the same idempotency key decides the outcome instead.
			deciding = there
		}
	}
	switch {
	case row == nil:
	case deciding.owner != nil && deciding.owner != conn:
		return row, inbox.InFlight, deciding.ended, nil
	case deciding.owner == nil && deciding.lease != nil:
		return row, inbox.InFlight, nil, nil
	default:
		return row, inbox.Duplicate, nil, nil
	}
	row = &memoryRow{key: key, ids: ids, at: time.Now(), owner: conn, ended: make(chan struct{})}
	err = m.work.AfterEnd(ctx, func(committed bool) { m.end(row, committed) })
	if err != nil {
		return nil, inbox.InFlight, nil, errors.Join(errors.New("inboxstore: the memory store needs a transaction that the unit of work started, not a joined transaction"), err)
	}
	for _, id := range ids {
		m.rows[id] = row
	}
	return row, inbox.Fresh, nil, nil
}

func (m *Memory) end(row *memoryRow, committed bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	row.owner = nil
	if !committed {
		m.remove(row)
	}
	close(row.ended)
	m.applyChanges()
}

func (m *Memory) discardStale(ctx context.Context, row *memoryRow, opts delivery.BeginOptions) (stale bool) {
	held, id := retryClaim(ctx, m, row.key, opts), row.ids[0]
	m.mu.Lock()
	defer m.mu.Unlock()
	if held == nil || m.retries[id] != nil || m.dead[id] != nil || held.isAcked() {
		return false
	}
	m.remove(row)
	return true
}

// Complete does nothing, like [Store.Complete].
func (m *Memory) Complete(context.Context, inbox.Key) error { return nil }

// Abandon behaves like [Store.Abandon].
func (m *Memory) Abandon(_ context.Context, key inbox.Key) (bool, error) {
	if err := m.requireInit(); err != nil {
		return false, err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	row, found := m.rows[identities(key)[0]]
	return !found || row.unhandled() || row.lease != nil, nil
}

// TryBeginBatch is like [Store.TryBeginBatch], but does not wait for other deliveries. A message
// that another transaction is handling is reported as [inbox.InFlight].
func (m *Memory) TryBeginBatch(ctx context.Context, keys []inbox.Key) ([]inbox.Outcome, error) {
	if err := m.Validate(); err != nil {
		return nil, err
	}
	opts, _ := delivery.StoreOptionsIn[delivery.BeginOptions](ctx)
	return fenceOrBegin(ctx, m, keys, m.fenceBatch, func(ctx context.Context, keys []inbox.Key) ([]inbox.Outcome, error) {
		return m.beginBatch(ctx, keys, opts)
	})
}

func (m *Memory) beginBatch(ctx context.Context, keys []inbox.Key, opts delivery.BeginOptions) ([]inbox.Outcome, error) {
	b, err := newKeyBatch(keys)
	if err != nil {
		return nil, err
	}
	conn, err := m.work.Conn(ctx)
	if err != nil {
		return nil, err
	}
	for _, row := range b.rows {
		there, outcome, _, err := m.deduplicate(ctx, conn, keys[row.slot])
		if err != nil {
			return nil, err
		}
		if outcome == inbox.Fresh && m.discardStale(ctx, there, opts) {
			outcome = inbox.InFlight
		}
		if b.results[row.slot] = outcome; outcome == inbox.Duplicate {
			b.firsts[row.slot] = m.first(there)
		}
	}
	return b.outcomes(ctx), nil
}

// Seen behaves like [Store.Seen].
func (m *Memory) Seen(ctx context.Context, key inbox.Key) (bool, error) {
	if err := errors.Join(key.Validate(), m.requireInit()); err != nil || key.Claim != nil {
		return false, err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, id := range identities(key) {
		if row, found := m.rows[id]; found && row.owner == nil && row.lease == nil {
			inbox.TellFirst(ctx, key, inbox.First{MessageID: row.key.MessageID, Accepted: row.unhandled()})
			return true, nil
		}
	}
	return false, nil
}

// NameConsumer copies a pause like [Store.NameConsumer]. It always returns false, because Memory does
// not track the rows of former names, which do not outlive the process.
func (m *Memory) NameConsumer(_ context.Context, consumer, former string) (bool, error) {
	if m != nil {
		m.pauses.Rename(former, consumer)
	}
	return false, nil
}

// SeenFormerly always returns false, because Memory does not track the rows of former names. See
// [Store.SeenFormerly].
func (m *Memory) SeenFormerly(context.Context, inbox.Key, string) (bool, error) { return false, nil }

// memoryLease is the lease on a message that is handled outside a transaction.
type memoryLease struct {
	receipt string
	until   time.Time
}

// leased returns the time left on the row's lease. expired reports that the row has a lease and
// that it has expired.
func (r *memoryRow) leased() (left time.Duration, expired bool) {
	if r.lease == nil {
		return 0, false
	}
	left = time.Until(r.lease.until)
	return max(0, left), left <= 0
}

// TakeLease behaves like [Store.TakeLease].
func (m *Memory) TakeLease(ctx context.Context, key inbox.Key, d time.Duration) (inbox.Outcome, inbox.Lease, error) {
	if err := errors.Join(validateLease(key, d), m.Validate()); err != nil {
		return inbox.InFlight, inbox.Lease{}, err
	}
	outcome, err := m.TryBegin(ctx, key)
	if err != nil || outcome == inbox.Duplicate {
		return outcome, inbox.Lease{}, err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	row := m.rowOf(key)
	switch {
	case outcome == inbox.Fresh:
		row.lease = &memoryLease{receipt: rand.Text(), until: time.Now().Add(d)}
		return outcome, inbox.Lease{Receipt: row.lease.receipt}, nil
	case row == nil:
		return outcome, inbox.Lease{}, nil
	}
	left, _ := row.leased()
	return outcome, inbox.Lease{Left: left}, nil
}

// RenewLease behaves like [Store.RenewLease].
func (m *Memory) RenewLease(ctx context.Context, key inbox.Key, lease inbox.Lease, d time.Duration) error {
	return m.changeLease(ctx, key, lease, func(row *memoryRow) { row.lease.until = time.Now().Add(d) })
}

// CompleteLease behaves like [Store.CompleteLease].
func (m *Memory) CompleteLease(ctx context.Context, key inbox.Key, lease inbox.Lease) error {
	return m.changeLease(ctx, key, lease, func(row *memoryRow) { row.lease, row.at = nil, time.Now() })
}

// ReleaseLease behaves like [Store.ReleaseLease].
func (m *Memory) ReleaseLease(ctx context.Context, key inbox.Key, lease inbox.Lease) error {
	if c := claimOf(m, key); c != nil {
		c.settle(false)
		return nil
	}
	return m.changeLease(ctx, key, lease, func(row *memoryRow) { m.remove(row) })
}

// changeLease applies change to the leased inbox row when the unit of work of ctx commits. The row
// is locked until that transaction ends, and other deliveries wait for it.
func (m *Memory) changeLease(ctx context.Context, key inbox.Key, lease inbox.Lease, change func(*memoryRow)) error {
	if err := m.Validate(); err != nil {
		return err
	}
	conn, err := m.work.Conn(ctx)
	if err != nil {
		return err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	row := m.rows[identities(key)[0]]
	if row == nil || row.lease == nil || row.lease.receipt != lease.Receipt || row.owner != nil && row.owner != conn {
		return inbox.ErrLeaseLost
	}
	err = m.work.AfterEnd(ctx, func(committed bool) {
		m.mu.Lock()
		defer m.mu.Unlock()
		if row.owner == conn {
			row.owner = nil
			close(row.ended)
		}
		if committed {
			change(row)
		}
	})
	if err == nil && row.owner == nil {
		row.owner, row.ended = conn, make(chan struct{})
	}
	return err
}

// remove deletes a row. The caller holds the lock.
func (m *Memory) remove(row *memoryRow) {
	for _, id := range row.ids {
		if m.rows[id] == row {
			delete(m.rows, id)
		}
	}
}
