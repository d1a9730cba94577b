package inboxstore

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// Memory is a store for unit tests. It keeps the contract of [Store] except durability: rows are
// committed and rolled back with the unit of work, a second delivery waits for the first one, and keys
// are compared byte by byte. It is safe for concurrent use. Its unit of work is [uow.NewMemory]; on
// a database's it cannot tell how a transaction ended that the handler ended itself.
type Memory struct {
	work     *uow.UnitOfWork
	lockWait time.Duration

	mu   sync.Mutex
	rows map[identity]*memoryRow
	// dead are the messages that could not be handled. They are not among the rows: they may come again.
	dead map[identity]*memoryDead
	// failures are the deliveries that failed, by message.
	failures map[identity]*Failing
	lastSeq  int64 // of retrying and dead messages
	edited   []EditedRow
	// queues are the accepted messages, and lastAccepted is their highest number, by consumer.
	queues       map[string]*outboxstore.Memory
	lastAccepted map[string]int64
	// retries are the brokers' messages that are retrying, blocked or replayed.
	retries map[identity]*memoryRetry

	subscribed listeners
}

// identity is a message id or an idempotency key of a consumer.
type identity struct{ consumer, kind, tenant, value string }

type memoryRow struct {
	key      inbox.Key
	ids      []identity // under which it is found
	at       time.Time
	owner    uow.Conn        // the transaction that staged it, nil when committed
	ended    chan struct{}   // closed when that transaction ends
	accepted *memoryAccepted // of a message that was accepted
	lease    *memoryLease    // of a message that is handled outside of a transaction
}

// NewMemory makes an empty store.
func NewMemory(work *uow.UnitOfWork) *Memory {
	return &Memory{
		work: work, lockWait: DefaultLockWait, rows: map[identity]*memoryRow{}, dead: map[identity]*memoryDead{},
		failures: map[identity]*Failing{}, queues: map[string]*outboxstore.Memory{},
		lastAccepted: map[string]int64{}, retries: map[identity]*memoryRetry{},
	}
}

// LockWait is as [Store.LockWait].
func (m *Memory) LockWait() time.Duration {
	if m == nil {
		return 0
	}
	return m.lockWait
}

// UnitOfWork is the unit of work that the store was made on.
func (m *Memory) UnitOfWork() *uow.UnitOfWork {
	if m == nil {
		return nil
	}
	return m.work
}

// Validate reports a missing unit of work.
func (m *Memory) Validate() error {
	if err := m.made(); err != nil {
		return err
	}
	if m.work == nil {
		return errors.New("inboxstore: the store has no unit of work; pass inboxstore.NewMemory(uow.NewMemory())")
	}
	return m.work.Validate()
}

// made reports a store that was not made by NewMemory. What takes no transaction asks for nothing more.
func (m *Memory) made() error {
	if m == nil || m.rows == nil {
		return errors.New("inboxstore: the store is nil; pass inboxstore.NewMemory(uow.NewMemory())")
	}
	return nil
}

// Check has nothing to look for.
func (m *Memory) Check(context.Context) error { return m.Validate() }

// TryBegin is as [Store.TryBegin].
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
	if outcome == inbox.Fresh && m.unstageStale(ctx, row) {
		return inbox.InFlight, nil
	}
	if err == nil && outcome == inbox.Duplicate {
		inbox.TellFirst(ctx, key, m.first(row))
	}
	return outcome, err
}

// first is the message of a row for which others are skipped.
func (m *Memory) first(row *memoryRow) inbox.First {
	m.mu.Lock()
	defer m.mu.Unlock()
	return inbox.First{MessageID: row.key.MessageID, Accepted: row.unhandled()}
}

// errLockWait stands for the database's error when the wait for another transaction is over.
var errLockWait = errors.New("inboxstore: another transaction that took the same message has not ended")

// take is stage, but waits for the transaction that has staged the row.
func (m *Memory) take(ctx context.Context, conn uow.Conn, key inbox.Key) (*memoryRow, inbox.Outcome, error) {
	bound := time.NewTimer(m.lockWait)
	defer bound.Stop()
	for {
		row, outcome, ended, err := m.stage(ctx, conn, key)
		if err != nil || ended == nil {
			return row, outcome, err
		}
		select {
		case <-ended:
		case <-bound.C:
			return nil, inbox.InFlight, errLockWait
		case <-ctx.Done():
			return nil, inbox.InFlight, ctx.Err()
		}
	}
}

// stage puts the row in, or gives the one that has one of the key's identities, the message id before the
// idempotency key. Where another transaction decides, ended is closed with it.
func (m *Memory) stage(ctx context.Context, conn uow.Conn, key inbox.Key) (row *memoryRow, found inbox.Outcome, ended <-chan struct{}, err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	ids := identities(key)
	var tells *memoryRow // the one that says what became of the message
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
			row, tells = there, there
		} else if row.lease != nil && (there.owner == nil || there.owner == conn) { // one that is being handled may still fail
			tells = there
		}
	}
	switch {
	case row == nil:
	case tells.owner != nil && tells.owner != conn:
		return row, inbox.InFlight, tells.ended, nil
	case tells.owner == nil && tells.lease != nil:
		return row, inbox.InFlight, nil, nil
	default:
		return row, inbox.Duplicate, nil, nil
	}
	row = &memoryRow{key: key, ids: ids, at: time.Now(), owner: conn, ended: make(chan struct{})}
	err = m.work.AfterEnd(ctx, func(committed bool) { m.end(row, committed) })
	if err != nil {
		return nil, inbox.InFlight, nil, errors.Join(errors.New("inboxstore: the memory store needs a transaction of its own"), err)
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
}

func identities(key inbox.Key) []identity {
	ids := []identity{{key.Consumer, "id", "", key.MessageID}}
	if key.IdempotencyKey != "" {
		ids = append(ids, identity{key.Consumer, "key", key.Tenant, key.IdempotencyKey})
	}
	return ids
}

// Complete is as [Store.Complete].
func (m *Memory) Complete(context.Context, inbox.Key) error { return nil }

// Abandon is as [Store.Abandon].
func (m *Memory) Abandon(_ context.Context, key inbox.Key) (bool, error) {
	if err := m.made(); err != nil {
		return false, err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	row, found := m.rows[identities(key)[0]]
	return !found || row.unhandled() || row.lease != nil, nil
}

// Purge is as [Store.Purge].
func (m *Memory) Purge(_ context.Context, keep Retention, limit int) (int64, error) {
	if err := m.made(); err != nil {
		return 0, err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	old := func(at time.Time, age time.Duration, purged int64) bool {
		return age > 0 && time.Since(at) > age && purged < int64(limit)
	}
	needed := m.neededKeys()
	var processed, stored, dead int64
	for _, row := range m.rows {
		if !row.processed() {
			continue
		}
		if row.accepted != nil && old(row.at, keep.Stored, stored) {
			row.accepted = nil
			stored++
		}
		if old(row.at, keep.Processed, processed) && !needed[inbox.Key{Consumer: row.key.Consumer, IdempotencyKey: row.key.IdempotencyKey}] {
			for _, id := range row.ids { // a row goes as a whole, and counts once
				delete(m.rows, id)
				delete(m.dead, id)
				delete(m.retries, id)
				delete(m.failures, id)
			}
			processed++
		}
	}
	for id, f := range m.failures {
		if old(f.LastFailedAt, keep.failures(), dead) {
			delete(m.failures, id)
			dead++
		}
	}
	for id, d := range m.dead {
		if old(d.diedAt, keep.Dead, dead) {
			delete(m.dead, id)
			dead++
		}
	}
	return processed + dead + stored, nil
}

// neededKeys returns the idempotency keys of unhandled dead and retrying messages, without tenants. The caller holds the lock.
func (m *Memory) neededKeys() map[inbox.Key]bool {
	needed := map[inbox.Key]bool{}
	need := func(id identity, key inbox.Key) {
		if key.IdempotencyKey != "" && m.rows[id] == nil {
			needed[inbox.Key{Consumer: key.Consumer, IdempotencyKey: key.IdempotencyKey}] = true
		}
	}
	for id, d := range m.dead {
		need(id, d.key)
	}
	for id, r := range m.retries {
		need(id, r.key)
	}
	return needed
}
