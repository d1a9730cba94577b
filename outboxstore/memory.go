package outboxstore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"go.opentelemetry.io/otel/metric"

	"github.com/watermill-inbox/watermill-inbox/internal/base/introspect"
	"github.com/watermill-inbox/watermill-inbox/internal/consume/lostcontext"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/pauses"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// Memory is an in-memory outbox for unit tests. It behaves like [Store], except that it is not
// durable, uses the process's clock, and has no AppendTx method. It is safe for concurrent use.
//
// As with Store, rows become visible when their unit of work commits, and a transaction that
// appends a duplicate waits for the transaction that appended the message first.
//
// Use it with uow.NewMemory or any other unit of work. Joined transactions are not supported.
type Memory struct {
	work      *uow.UnitOfWork
	limits    limits
	configErr error
	wake      wakeSignal
	pauses    pauses.Memory

	mu         sync.Mutex
	seq        int64
	rows       map[int64]*memoryRow
	byIdentity map[identity]*memoryRow
	// firstAppends holds the first Append call of each open transaction. A commit ends the calls in
	// reverse order, so claims wait for that call to preserve the order of the rows.
	firstAppends map[uow.Conn]*memoryAppend
}

type memoryRow struct {
	seq                 int64
	envelope            Envelope
	due                 time.Time
	state               State
	attempt, rejections int
	unclassified        int
	owner, receipt      string
	lastError           string
	leaseUntil          time.Time
	finished            time.Time

	mark
	original    bool        // the row is the original of an edited message
	errorErased bool        // lastError was not empty before the row was erased
	lock        *memoryLock // set while a Cancel or Reschedule of the row is uncommitted

	awaitsFirstAppend bool          // the row cannot be claimed yet; see Memory.firstAppends
	openTx            uow.Conn      // the open transaction that inserted or locked the row, or nil
	ended             chan struct{} // closed when that transaction ends
}

// isUnfinished reports whether the row has yet to be published, and therefore blocks its ordering key.
func (r *memoryRow) isUnfinished() bool { return r.state == Pending || r.state == Leased }

// inOtherTransaction reports whether an open transaction other than conn has inserted or locked the row.
func (r *memoryRow) inOtherTransaction(conn uow.Conn) bool {
	return r.openTx != nil && r.openTx != conn
}

// leasedWith reports whether receipt is the row's current lease token, and no transaction has locked the row.
func (r *memoryRow) leasedWith(receipt string) bool {
	return r.openTx == nil && r.state == Leased && r.receipt == receipt
}

// NewMemory returns an empty in-memory outbox.
func NewMemory(work *uow.UnitOfWork, opts ...Option) *Memory {
	m := &Memory{
		work: work, limits: defaultLimits.with(opts), wake: newWakeSignal(),
		rows: map[int64]*memoryRow{}, byIdentity: map[identity]*memoryRow{}, firstAppends: map[uow.Conn]*memoryAppend{},
	}
	m.configErr = errors.Join(work.Validate(), m.limits.validate())
	return m
}

// UnitOfWork returns the unit of work that the outbox was created with.
func (m *Memory) UnitOfWork() *uow.UnitOfWork {
	if m == nil {
		return nil
	}
	return m.work
}

// Validate returns all configuration errors, joined.
func (m *Memory) Validate() error {
	switch {
	case m == nil:
		return errors.New("outboxstore: the memory outbox is nil; pass outboxstore.NewMemory(work)")
	case m.wake == nil:
		return errors.New("outboxstore: the memory outbox is a zero value; create it with outboxstore.NewMemory(work)")
	}
	return m.configErr
}

// checkUsable returns the result of Validate or, as a database would, the error of a canceled ctx.
func (m *Memory) checkUsable(ctx context.Context) error {
	if err := m.Validate(); err != nil {
		return err
	}
	return ctx.Err()
}

// Check returns the result of Validate, because there is no schema to verify.
func (m *Memory) Check(context.Context) error { return m.Validate() }

// Wake returns a channel that is signaled when new rows may be due. See [Store.Wake].
func (m *Memory) Wake() <-chan struct{} {
	if m == nil {
		return nil
	}
	return m.wake
}

// Publisher returns a message.Publisher that inserts messages into the outbox. See
// [Store.Publisher].
func (m *Memory) Publisher(cfg ...PublisherConfig) message.Publisher { return newPublisher(m, cfg) }

// Stage inserts messages in the unit of work of ctx. See [Store.Stage].
func (m *Memory) Stage(ctx context.Context, topic string, messages ...*message.Message) error {
	return stage(ctx, m, envelopesOf(topic, messages, nil))
}

// Collect returns a context in which published messages are buffered. See [Store.Collect].
func (m *Memory) Collect(ctx context.Context) (collecting context.Context, stage func(ctx context.Context) error) {
	return collect(ctx, m)
}

// Observe exports the outbox's statistics as gauges until stop is called. See [Store.Observe].
func (m *Memory) Observe(provider metric.MeterProvider) (stop func()) {
	return observe(provider, m.Stats, m)
}

// AppendOwn inserts envelopes in a new transaction. See [Store.AppendOwn].
func (m *Memory) AppendOwn(ctx context.Context, envelopes ...Envelope) (results []Result, err error) {
	if err := m.Validate(); err != nil {
		return nil, err
	}

	err = m.work.Do(uow.Detach(ctx), func(ctx context.Context) error {
		results, err = m.Append(ctx, envelopes...)
		return err
	})
	if err != nil {
		return nil, err
	}

	return results, nil
}

// Append inserts envelopes in the unit of work of ctx. See [Store.Append].
func (m *Memory) Append(ctx context.Context, envelopes ...Envelope) ([]Result, error) {
	if err := m.Validate(); err != nil {
		return nil, err
	}

	conn, err := m.work.Conn(ctx)
	if err != nil {
		lostcontext.Report(ctx, m.work, err) // logs the call site if the caller has lost its context
		return nil, err
	}

	envelopes = withTenants(ctx, withDelays(ctx, envelopes))
	if err := m.limits.check(envelopes); err != nil {
		return nil, err
	}
	if len(envelopes) == 0 {
		return nil, nil
	}

	call := &memoryAppend{conn: conn, at: time.Now(), ended: make(chan struct{})}
	if err := m.work.AfterEnd(ctx, func(committed bool) { m.endAppend(call, committed) }); err != nil {
		return nil, fmt.Errorf("outboxstore: the memory outbox requires a transaction started by UnitOfWork.Do: %w", err)
	}

	const byTopic = true
	b := newAppendBatch(envelopes, byTopic)
	seqs := map[int]int64{} // by the index of the envelope

	m.mu.Lock()
	if introspect.Comparable(conn) { // a custom driver's Conn may be unusable as a key
		call.first = cmp.Or(m.firstAppends[conn], call)
		m.firstAppends[conn] = call.first
	}
	for _, i := range b.firsts {
		m.seq++
		seqs[i] = m.seq
	}
	m.mu.Unlock()

	// As in the SQL store, sequence numbers follow the caller's order, but rows are inserted in the
	// order of their keys, so that concurrent calls with the same messages cannot deadlock.
	order := slices.Clone(b.firsts)
	slices.SortFunc(order, func(i, j int) int { return compareInsertOrder(b.identities(i), b.identities(j)) })

	lockWait := time.NewTimer(m.limits.lockWait)
	defer lockWait.Stop()

	for _, i := range order {
		if err := m.put(ctx, b, i, seqs[i], call, lockWait.C); err != nil {
			return nil, err
		}
	}

	b.resolveRepeats()
	return b.results, nil
}

// memoryAppend holds the rows inserted by one Append call.
type memoryAppend struct {
	conn  uow.Conn
	at    time.Time
	rows  []*memoryRow
	first *memoryAppend // the transaction's first call
	held  []*memoryRow  // in the first call, the rows of all calls
	ended chan struct{}
}

// errLockWait is the in-memory equivalent of a database's lock timeout error.
var errLockWait = errors.New("outboxstore: timed out waiting for another transaction that appended the same message")

// put inserts envelope i of b, or records it as a duplicate. If another open transaction has
// inserted the conflicting row, put first waits for that transaction to end.
func (m *Memory) put(ctx context.Context, b *appendBatch, i int, seq int64, call *memoryAppend, timeout <-chan time.Time) error {
	for {
		blocker := m.tryPut(ctx, b, i, seq, call)
		if blocker == nil {
			return nil
		}

		select {
		case <-blocker:
		case <-timeout:
			return errLockWait
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// tryPut inserts envelope i of b, or records it as a duplicate. If the conflicting row belongs to another
// open transaction, it does neither, and returns a channel that is closed when that transaction ends.
func (m *Memory) tryPut(ctx context.Context, b *appendBatch, i int, seq int64, call *memoryAppend) (blocker <-chan struct{}) {
	m.mu.Lock()
	defer m.mu.Unlock()

	for _, id := range b.identities(i) {
		row, taken := m.byIdentity[id]
		if !taken {
			continue
		}
		if row.inOtherTransaction(call.conn) {
			return row.ended
		}

		b.recordDuplicate(i, row.envelope.copy(), row.seq)
		b.results[i].applyMark(row.markFor(call.conn))
		return nil
	}

	e := b.envelopes[i]
	row := &memoryRow{
		seq:      seq,
		envelope: e.copy(),
		state:    Pending,
		due:      e.dueAt(),
		openTx:   call.conn,
		ended:    call.ended,
	}

	// A stored message has its trace and correlation ID in its metadata, and no context.
	for key, text := range storedMetadata(ctx, e.Message) {
		row.envelope.Message.Metadata[key] = text
	}
	row.envelope.Message.SetContext(context.Background())

	// A message that is not scheduled is due now, or since its event occurred.
	if row.due.IsZero() {
		row.due = call.at
		if at := e.OccurredAt; !at.IsZero() && at.Before(call.at) {
			row.due = at
		}
	}
	row.envelope.DueAt = row.due

	for _, id := range b.identities(i) {
		m.byIdentity[id] = row
	}
	m.rows[seq] = row
	call.rows = append(call.rows, row)

	// Hide the row from claims until the hook of the transaction's first Append call has run.
	if first := call.first; first != nil && m.firstAppends[call.conn] == first {
		row.awaitsFirstAppend = true
		first.held = append(first.held, row)
	}

	b.results[i] = Result{Outcome: Enqueued, Envelope: e, Seq: seq}
	return nil
}

// endAppend makes the rows of one Append call visible on commit, or removes them on rollback.
func (m *Memory) endAppend(call *memoryAppend, committed bool) {
	m.mu.Lock()

	for _, row := range call.rows {
		row.openTx = nil
		if !committed {
			m.remove(row)
		}
	}

	for _, row := range call.held {
		row.awaitsFirstAppend = false
	}

	if call.first == call {
		delete(m.firstAppends, call.conn)
	}
	m.mu.Unlock()

	close(call.ended)

	committedRows := committed && len(call.rows) > 0
	releasedLaterCalls := len(call.held) > len(call.rows)
	if committedRows || releasedLaterCalls {
		m.wake.signal()
	}
}

// remove deletes a row. The caller must hold m.mu.
func (m *Memory) remove(row *memoryRow) {
	delete(m.rows, row.seq)
	for _, id := range row.envelope.identities(row.envelope.Topic) {
		if m.byIdentity[id] == row {
			delete(m.byIdentity, id)
		}
	}
}
