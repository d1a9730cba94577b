package inboxstore

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"go.opentelemetry.io/otel/metric"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/pauses"
	"github.com/watermill-inbox/watermill-inbox/internal/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/storeapi"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// Memory is an in-memory inbox for unit tests. It is safe for concurrent use. As with [Store], rows
// commit and roll back with the unit of work, a second delivery of a message waits for the first,
// and keys are compared byte by byte. It supports accepted messages, leases, delayed retries and
// dead messages.
//
// Memory differs from Store in these ways:
//   - Its contents are lost when the process exits.
//   - It has no AcceptTx, TryBeginShared, Backlog or StoredConsumers method.
//   - It lacks the operator methods for retrying messages: ListWaiting, ReadWaiting, RetryNow,
//     RetryAllNow, GiveUp and GiveUpAll. Use Failing to see failed deliveries.
//   - It uses the process's clock.
//   - The router cannot warn about its stored messages that have no handler.
//   - It takes no options, so the defaults of [LockWait] and [MaxPayload] apply.
//   - It does not track consumer renames, and never purges the originals of edited messages.
//
// Smaller differences are noted on the methods.
//
// Use Memory with [uow.NewMemory]. It also works with a database's unit of work, but then the
// handler must not commit or roll back the transaction itself: Memory cannot tell which of the two
// happened.
type Memory struct {
	work     *uow.UnitOfWork
	lockWait time.Duration

	mu   sync.Mutex
	rows map[identity]*memoryRow
	// dead holds the dead messages. They do not take part in deduplication, so a redelivery is
	// handled again.
	dead map[identity]*memoryDead
	// failures holds the failure count of each message.
	failures map[identity]*Failing
	lastSeq  int64 // the last row number assigned to a retry, dead message or saved original
	edited   []memoryOriginal
	// queues holds each consumer's accepted messages, and lastAccepted holds the highest row number
	// in each queue.
	queues       map[string]*outboxstore.Memory
	lastAccepted map[string]int64
	// retries is the retry queue. It holds messages from brokers that have failed, were replayed,
	// or wait for an earlier message with the same ordering key.
	retries map[identity]*memoryRetry
	// changes holds the calls of Cancel and Reschedule that have not taken effect yet, in order.
	changes []*memoryChange

	subscribed listeners
	observers  observers
	pauses     pauses.Memory
	splitting  sync.Map // the consumers that memoryParts has marked
	handle
}

// identity is a message ID or an idempotency key, scoped to a consumer.
type identity struct{ consumer, kind, tenant, value string }

type memoryRow struct {
	key      inbox.Key
	ids      []identity // the row's keys in Memory.rows
	at       time.Time
	owner    uow.Conn        // the open transaction that locks the row, or nil
	ended    chan struct{}   // closed when that transaction ends
	accepted *memoryAccepted // set for an accepted message
	lease    *memoryLease    // set while the message is handled outside a transaction
}

// NewMemory returns an empty in-memory store that uses work for its transactions.
func NewMemory(work *uow.UnitOfWork) *Memory {
	m := &Memory{
		work: work, lockWait: DefaultLockWait, rows: map[identity]*memoryRow{}, dead: map[identity]*memoryDead{},
		failures: map[identity]*Failing{}, queues: map[string]*outboxstore.Memory{},
		lastAccepted: map[string]int64{}, retries: map[identity]*memoryRetry{},
	}
	m.handle = storeapi.Inbox{Lanes: memoryLanes{m}, Parts: memoryParts{m}, ReadCopy: m.readCopy}.Handle()
	return m
}

// LockWait returns [DefaultLockWait]. See [Store.LockWait].
func (m *Memory) LockWait() time.Duration {
	if m == nil {
		return 0
	}
	return m.lockWait
}

// UnitOfWork returns the unit of work that was passed to [NewMemory].
func (m *Memory) UnitOfWork() *uow.UnitOfWork {
	if m == nil {
		return nil
	}
	return m.work
}

// Validate returns an error if the store was not created by [NewMemory], or if its unit of work is
// missing or invalid.
func (m *Memory) Validate() error {
	if err := m.requireInit(); err != nil {
		return err
	}
	if m.work == nil {
		return errors.New("inboxstore: the store has no unit of work; pass inboxstore.NewMemory(uow.NewMemory())")
	}
	return m.work.Validate()
}

// requireInit returns an error if m was not created by NewMemory. Methods that use no transaction need
// only this check.
func (m *Memory) requireInit() error {
	if m == nil || m.rows == nil {
		return errors.New("inboxstore: the store is nil; pass inboxstore.NewMemory(uow.NewMemory())")
	}
	return nil
}

// Check only calls [Memory.Validate], because there is no database to check.
func (m *Memory) Check(context.Context) error { return m.Validate() }

func identities(key inbox.Key) []identity {
	ids := []identity{{key.Consumer, "id", "", key.MessageID}}
	if key.IdempotencyKey != "" {
		ids = append(ids, identity{key.Consumer, "key", key.Tenant, key.IdempotencyKey})
	}
	return ids
}

func (m *Memory) lifecycle() lifecycle { return m }

// Observe is like [Store.Observe], but covers only the names that the consumers function returns
// and the paused consumers.
func (m *Memory) Observe(provider metric.MeterProvider, consumers func() []string) (stop func()) {
	if m != nil {
		defer m.observers.addUntil(&stop, consumers)
	}
	return observe(provider, func(context.Context) ([]string, error) { return named(consumers), nil }, m)
}

// Purge is like [Store.Purge], but never deletes the originals of edited messages.
func (m *Memory) Purge(_ context.Context, keep Retention, limit int) (int64, error) {
	if err := m.requireInit(); err != nil {
		return 0, err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	old := func(at time.Time, age time.Duration, purged int64) bool {
		return age > 0 && time.Since(at) > age && purged < int64(limit)
	}
	needed, hooks := m.neededKeys(), m.neededDeadHooks()
	var processed, stored, dead int64
	for _, row := range m.rows {
		if !row.processed() || slices.ContainsFunc(row.ids, func(id identity) bool { return hooks[id] }) {
			continue
		}
		if row.accepted != nil && !row.accepted.stripped && old(row.at, keep.Stored, stored) {
			row.expire()
			stored++
		}
		if old(row.at, keep.Processed, processed) && !needed[inbox.Key{Consumer: row.key.Consumer, IdempotencyKey: row.key.IdempotencyKey}] {
			for _, id := range row.ids { // delete all of the row's entries, but count the row once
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

// neededKeys returns the consumer and idempotency key of each dead or retrying message that has no
// inbox row under its own ID. Purge keeps other messages' inbox rows with these keys, in any
// tenant, so that a later replay or retry is still recognized as a duplicate. The caller holds the
// lock.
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

// neededDeadHooks returns the IDs and idempotency keys of the dead hooks' inbox rows that Purge
// must keep, because their message is stored and can die again. It adds the results of
// [record.protectedKeys]. The caller holds the lock.
func (m *Memory) neededDeadHooks() map[identity]bool {
	needed := map[identity]bool{}
	need := func(key inbox.Key) {
		key.Consumer = rowformat.DeadHookConsumer(key.Consumer)
		for _, id := range identities(key) {
			needed[id] = true
		}
	}
	stored := func(r *record) {
		need(r.key)
		for _, key := range r.protectedKeys() {
			needed[identities(key)[0]] = true
		}
	}
	for _, d := range m.dead {
		stored(&d.record)
	}
	for _, r := range m.retries {
		stored(&r.record)
	}
	for _, row := range m.rows {
		if row.unhandled() {
			need(row.key)
		}
	}
	return needed
}

// expire removes the content of a finished message after Retention.Stored. Like a stripped row, a
// canceled or erased message keeps its mark.
func (r *memoryRow) expire() {
	if a := r.accepted; a.canceled || a.erased {
		a.envelope, a.stripped = erasedEnvelope(a.envelope), true
		return
	}
	r.accepted = nil
}
