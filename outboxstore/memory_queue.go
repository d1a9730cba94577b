package outboxstore

import (
	"cmp"
	"context"
	"slices"

	"github.com/watermill-inbox/watermill-inbox/internal/backend"
)

// This file contains the Memory methods for package inboxstore, whose in-memory store keeps each consumer's accepted
// messages in a Memory. It calls completeIn to finish a message in the handler's transaction, take to remove a
// canceled message from its queue, and replace to reschedule one.

// completeIn deletes a leased row when the transaction of ctx commits. It returns false if the
// caller has lost the lease. Until the transaction ends, the row is locked: claims skip it, and
// lease operations do not change it.
func (m *Memory) completeIn(ctx context.Context, lease Lease) (bool, error) {
	if err := m.Validate(); err != nil {
		return false, err
	}

	conn, err := m.work.Conn(ctx)
	if err != nil {
		return false, err
	}

	m.mu.Lock()
	defer m.mu.Unlock()

	row := m.rows[lease.Seq]
	if row == nil || !row.leasedWith(lease.Receipt) {
		return false, nil
	}

	// Imitate a row lock. While openTx is set, no claim can take the row over, even if its lease expires.
	row.openTx = conn
	row.txEnded = make(chan struct{})

	err = backend.Of(m.work).AfterEnd(ctx, func(committed bool) {
		m.mu.Lock()
		defer m.mu.Unlock()

		row.openTx = nil
		close(row.txEnded)
		if committed {
			m.remove(row)
		}
	})
	if err != nil { // no hook will unlock the row
		row.openTx = nil
		return false, err
	}

	return true, nil
}

// take removes the [Pending] and [Leased] rows for which fit returns true, and returns them in Seq
// order. It skips the rows that an open transaction has inserted or is completing. fit runs with the outbox locked, so
// it must not call m.
func (m *Memory) take(fit func(Row) bool) []Row {
	if m.Validate() != nil {
		return nil
	}

	m.mu.Lock()
	defer m.mu.Unlock()

	var taken []Row
	for _, row := range m.rows {
		if row.openTx != nil || !row.isUnfinished() {
			continue
		}

		if r := row.toRow(); fit(r) {
			m.remove(row)
			taken = append(taken, r)
		}
	}

	slices.SortFunc(taken, func(a, b Row) int { return cmp.Compare(a.Seq, b.Seq) })
	return taken
}

// replace replaces the envelope of a [Pending] or [Leased] row that has the same message ID as e,
// regardless of topic. It reports whether it found such a row. A leased row keeps its lease.
// The row's due time becomes e.DueAt. Like take, replace skips the rows of open transactions.
func (m *Memory) replace(e Envelope) bool {
	if m.Validate() != nil {
		return false
	}

	m.mu.Lock()
	defer m.mu.Unlock()

	for _, row := range m.rows {
		if row.openTx != nil || !row.isUnfinished() || row.envelope.Message.UUID != e.Message.UUID {
			continue
		}

		for _, id := range row.envelope.dedupKeys(row.envelope.Topic) {
			// e may have another topic or idempotency key, so the row is indexed again below.
			delete(m.byDedupKey, id)
		}

		row.envelope = e.clone()
		row.due = e.DueAt

		for _, id := range row.envelope.dedupKeys(row.envelope.Topic) {
			m.byDedupKey[id] = row
		}

		return true
	}

	return false
}

// checkEnvelopes validates envelopes, like [Store.checkEnvelopes].
func (m *Memory) checkEnvelopes(envelopes ...Envelope) error {
	if err := m.Validate(); err != nil {
		return err
	}

	// Append adds each message's delay to its metadata before it checks the limits, so do the same here.
	return m.limits.validateEnvelopes(withDelays(context.Background(), envelopes))
}
