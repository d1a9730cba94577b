package outboxstore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/backend"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/lostcontext"
	"github.com/watermill-inbox/watermill-inbox/internal/introspect"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// This file implements Append for Memory, and imitates a database's transactions. A new row enters the unique indexes
// immediately, so that a concurrent duplicate waits for it. It stays invisible to claims until a hook runs at the end
// of its transaction, which reveals or removes the row. Each Append call registers [Memory.endAppend] as its hook.

// AppendOwn inserts envelopes in a new transaction. See [Store.AppendOwn].
func (m *Memory) AppendOwn(ctx context.Context, envelopes ...Envelope) (results []Result, err error) {
	if err := m.Validate(); err != nil {
		return nil, err
	}
	if err := rejectOwnMessages(ctx, envelopes); err != nil {
		return nil, err
	}

	err = m.work.Do(uow.Detach(ctx), func(ctx context.Context) error {
		results, err = m.append(ctx, envelopes)
		return err
	})
	if err != nil {
		return nil, err
	}

	return results, rejectConflicts(ctx, envelopes, results)
}

// Append inserts envelopes in the unit of work of ctx. See [Store.Append].
func (m *Memory) Append(ctx context.Context, envelopes ...Envelope) ([]Result, error) {
	if err := m.Validate(); err != nil {
		return nil, err
	}
	if err := rejectOwnMessages(ctx, envelopes); err != nil {
		return nil, err
	}

	results, err := m.append(ctx, envelopes)
	if err != nil {
		return nil, err
	}

	return results, rejectConflicts(ctx, envelopes, results)
}

// append implements [Memory.Append], but reports conflicts only in its results.
func (m *Memory) append(ctx context.Context, given []Envelope) ([]Result, error) {
	conn, err := m.work.Conn(ctx)
	if err != nil {
		lostcontext.RejectIfLost(ctx, m.work, err)
		return nil, err
	}

	envelopes := withInheritedTenants(ctx, withDelays(ctx, given))
	if err := m.limits.validateEnvelopes(envelopes); err != nil {
		return nil, err
	}
	if len(envelopes) == 0 {
		return nil, nil
	}

	call := &memoryAppend{conn: conn, startedAt: time.Now(), txEnded: make(chan struct{})}
	if err := backend.Of(m.work).AfterEnd(ctx, func(committed bool) { m.endAppend(call, committed) }); err != nil {
		return nil, fmt.Errorf("outboxstore: the memory outbox requires a transaction started by UnitOfWork.Do: %w", err)
	}

	// In an outbox, a message ID is unique per topic. b.uniqueSlots lists the envelopes that repeat no earlier envelope
	// of this call. Only those are inserted, and resolveRepeats then sets the results of the rest.
	const isOutbox = true
	b := newAppendBatch(given, envelopes, isOutbox)
	seqs := map[int]int64{} // by the index of the envelope

	m.mu.Lock()

	// Find the transaction's first Append call. Commit hooks run in reverse order, so a claim between two hooks could
	// lease a later message before an earlier one is visible. The first call's hook runs last, and reveals all rows
	// together. This is skipped for a custom Conn that would panic as a map key.
	if introspect.Comparable(conn) {
		call.firstOfTx = cmp.Or(m.firstAppends[conn], call)
		m.firstAppends[conn] = call.firstOfTx
	}
	for _, i := range b.uniqueSlots {
		m.lastSeq++
		seqs[i] = m.lastSeq
	}
	m.mu.Unlock()

	// As in the SQL store, sequence numbers follow the caller's order, but rows are inserted in the
	// order of their keys, so that concurrent calls with the same messages cannot deadlock.
	order := slices.Clone(b.uniqueSlots)
	slices.SortFunc(order, func(i, j int) int { return compareInsertOrder(b.dedupKeys(i), b.dedupKeys(j)) })

	// All rows of this call share one limit for waiting on other transactions.
	lockWait := time.NewTimer(m.limits.lockWait)
	defer lockWait.Stop()

	for _, i := range order {
		if err := m.insertWaitingForLocks(ctx, b, i, seqs[i], call, lockWait.C); err != nil {
			return nil, err
		}
	}

	b.resolveRepeats()
	return b.results, nil
}

// memoryAppend holds the rows inserted by one Append call.
type memoryAppend struct {
	conn       uow.Conn
	startedAt  time.Time // when the call began; the default due time of its rows
	rows       []*memoryRow
	firstOfTx  *memoryAppend // the transaction's first call; nil if conn cannot be a map key
	hiddenRows []*memoryRow  // set only in the first call: the rows of all calls, which its hook lets claims see
	txEnded    chan struct{}
}

// errDuplicateWaitTimeout is the in-memory equivalent of a database's lock timeout error.
var errDuplicateWaitTimeout = errors.New("outboxstore: timed out waiting for another transaction that appended the same message")

// insertWaitingForLocks inserts envelope i of b, or records it as a duplicate. If another open transaction has
// inserted the conflicting row, it first waits for that transaction to end.
func (m *Memory) insertWaitingForLocks(
	ctx context.Context, b *appendBatch, i int, seq int64, call *memoryAppend, timeout <-chan time.Time,
) error {
	for {
		blocker := m.tryInsert(ctx, b, i, seq, call)
		if blocker == nil {
			return nil
		}

		select {
		case <-blocker:
		case <-timeout:
			return errDuplicateWaitTimeout
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// tryInsert inserts envelope i of b, or records it as a duplicate. If the conflicting row belongs to another
// open transaction, it does neither, and returns a channel that is closed when that transaction ends.
func (m *Memory) tryInsert(
	ctx context.Context, b *appendBatch, i int, seq int64, call *memoryAppend,
) (blocker <-chan struct{}) {
	m.mu.Lock()
	defer m.mu.Unlock()

	for _, dedupKey := range slices.Backward(b.dedupKeys(i)) { // the idempotency key takes precedence
		row, exists := m.byDedupKey[dedupKey]
		if !exists {
			continue
		}
		if row.inOtherTransaction(call.conn) {
			return row.txEnded
		}

		b.recordKnown(i, row.asKnown(call.conn))
		if b.mayRepeatEditOriginal(i) {
			originalID := b.envelopes[i].dedupKeys(b.editOriginalTopic(i))[0]
			if original := m.byDedupKey[originalID]; original != nil {
				b.compareWithEditOriginal(i, original.asKnown(call.conn))
			}
		}
		return nil
	}

	e := b.envelopes[i]
	row := &memoryRow{
		seq:      seq,
		envelope: e.clone(),
		state:    Pending,
		due:      e.effectiveDueAt(),
		openTx:   call.conn,
		txEnded:  call.txEnded,
	}

	// A stored message has its trace and correlation ID in its metadata, and no context.
	for key, text := range metadataToStore(ctx, e.Message) {
		row.envelope.Message.Metadata[key] = text
	}
	row.envelope.Message.SetContext(context.Background())

	// A message that is not scheduled is due from the start of the call, or from OccurredAt if that is earlier.
	if row.due.IsZero() {
		row.due = call.startedAt
		if at := e.OccurredAt; !at.IsZero() && at.Before(call.startedAt) {
			row.due = at
		}
	}
	row.envelope.DueAt = row.due

	for _, dedupKey := range b.dedupKeys(i) {
		m.byDedupKey[dedupKey] = row
	}
	m.rows[seq] = row
	call.rows = append(call.rows, row)

	// Hide the row from claims until the hook of the transaction's first Append call has run. If m.firstAppends no
	// longer holds that call, its hook has already run, and would never reveal this row.
	if first := call.firstOfTx; first != nil && m.firstAppends[call.conn] == first {
		row.awaitsFirstAppend = true
		first.hiddenRows = append(first.hiddenRows, row)
	}

	b.results[i] = Result{Outcome: Enqueued, Envelope: e, Seq: seq}
	return nil
}

// asKnown returns r as the transaction conn sees it. The caller must hold m.mu.
func (r *memoryRow) asKnown(conn uow.Conn) knownRow {
	known := knownRow{
		envelope: r.envelope.clone(),
		seq:      r.seq,
		canceled: r.stateSeenBy(conn) == stateCanceled,
		erased:   r.erased,
	}
	if !r.erased {
		known.digest = r.envelope.digest()
	}
	return known
}

// endAppend makes the rows of one Append call visible on commit, or removes them on rollback.
//
// The hook of a transaction's first call also lets claims see the rows of the later calls. endAppend then wakes the
// transactions that wait on a duplicate, and the forwarders if any row may have become claimable.
func (m *Memory) endAppend(call *memoryAppend, committed bool) {
	m.mu.Lock()

	for _, row := range call.rows {
		row.openTx = nil
		if !committed {
			m.remove(row)
		}
	}

	for _, row := range call.hiddenRows {
		row.awaitsFirstAppend = false
	}

	if call.firstOfTx == call {
		delete(m.firstAppends, call.conn)
	}
	m.mu.Unlock()

	close(call.txEnded)

	// call.hiddenRows includes this call's own rows, so any further entry is a row of a later call.
	committedRows := committed && len(call.rows) > 0
	revealedLaterCalls := len(call.hiddenRows) > len(call.rows)
	if committedRows || revealedLaterCalls {
		m.wake.signal()
	}
}
