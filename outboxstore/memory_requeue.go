package outboxstore

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
)

// Requeue makes dead rows pending again. See [Store.Requeue].
func (m *Memory) Requeue(ctx context.Context, seqs ...int64) (Changed, error) {
	changed, err := m.changeDeadRows(ctx, seqs, func(row *memoryRow) {
		// A new sequence number moves the row behind the others of its ordering key.
		delete(m.rows, row.seq)
		m.lastSeq++
		row.seq = m.lastSeq

		row.state = Pending
		row.due = time.Now()
		row.finishedAt = time.Time{}
		row.envelope.DueAt = row.due

		// The row gets its full number of retries again. lastError stays, so Cancel can still tell that the message
		// may have reached the broker.
		row.attempt = 0
		row.rejections = 0
		row.unclassifiedRejections = 0

		m.rows[row.seq] = row
	})

	if changed.Changed > 0 {
		m.wake.signal()
	}

	return changed, err
}

// RequeueAll requeues one page of the dead rows that match filter. See [Store.RequeueAll].
func (m *Memory) RequeueAll(ctx context.Context, filter Filter) (Changed, error) {
	return applyToDeadPage(ctx, filter, m.List, m.Requeue)
}

// Discard deletes dead rows. See [Store.Discard].
func (m *Memory) Discard(ctx context.Context, seqs ...int64) (Changed, error) {
	return m.changeDeadRows(ctx, seqs, m.remove)
}

// DiscardAll deletes one page of the dead rows that match filter. See [Store.DiscardAll].
func (m *Memory) DiscardAll(ctx context.Context, filter Filter) (Changed, error) {
	return applyToDeadPage(ctx, filter, m.List, m.Discard)
}

// changeDeadRows applies fn to each of the given rows that is dead.
//
// fn runs with m.mu held. The rows are visited in sequence order, so requeued rows keep their relative order.
func (m *Memory) changeDeadRows(ctx context.Context, seqs []int64, fn func(row *memoryRow)) (Changed, error) {
	seqs = sortedDistinct(seqs)
	changed := Changed{Asked: len(seqs)}
	if err := m.checkUsable(ctx); err != nil {
		return changed, err
	}

	m.mu.Lock()
	defer m.mu.Unlock()

	for _, seq := range seqs {
		if row := m.rows[seq]; row != nil && row.state == Dead {
			fn(row)
			changed.Changed++
		}
	}

	return changed, nil
}

// RetryNow makes scheduled and retrying rows due immediately. See [Store.RetryNow].
func (m *Memory) RetryNow(_ context.Context, seqs ...int64) (Changed, error) {
	if err := m.Validate(); err != nil {
		return Changed{}, err
	}

	seqs = sortedDistinct(seqs)
	changed := Changed{Asked: len(seqs)}
	now := time.Now()

	m.mu.Lock()
	for _, seq := range seqs {
		row := m.rows[seq]
		if row == nil || row.openTx != nil { // an open transaction is still inserting or completing the row
			continue
		}

		if row.state == Pending && row.due.After(now) {
			row.due = now
			row.envelope.DueAt = now
			changed.Changed++
		}
	}
	m.mu.Unlock()

	m.wake.signal()
	return changed, nil
}

// Edit changes a dead message and requeues it. See [Store.Edit].
func (m *Memory) Edit(ctx context.Context, seq int64, change inbox.Edit) (Changed, error) {
	if err := m.Validate(); err != nil {
		return Changed{}, err
	}

	if err := errors.Join(change.Validate(), m.limits.validateEdit(change)); err != nil {
		return Changed{}, err
	}

	// Requeue takes m.mu itself, so the edit and the requeue are separate steps here.
	m.mu.Lock()
	row := m.rows[seq]
	if row == nil || row.state != Dead {
		m.mu.Unlock()
		return Changed{Asked: 1}, nil
	}

	// Save the unedited version first, so that operators can still read it.
	m.saveOriginal(row, change.By)

	row.envelope = row.envelope.clone()
	if change.Payload != nil {
		row.envelope.Message.Payload = slices.Clone(change.Payload)
	}
	if change.Metadata != nil {
		row.envelope.Message.Metadata = maps.Clone(change.Metadata)
	}
	m.mu.Unlock()

	return m.Requeue(ctx, seq)
}

// saveOriginal saves a copy of a dead row before it is edited. The copy's topic gets a suffix such as
// " (as it was 1)", with the first unused number, so that the copy is not a duplicate of the edited
// row. The caller must hold m.mu.
func (m *Memory) saveOriginal(row *memoryRow, by string) {
	copied := *row
	copied.envelope = row.envelope.clone()
	copied.envelope.IdempotencyKey = "" // the edited row retains this key, which must be unique
	copied.isEditOriginal = true

	var id dedupKey
	for n := 1; ; n++ {
		copied.envelope.Topic = row.envelope.Topic + rowformat.OriginalSuffix(n)
		id = copied.envelope.dedupKeys(copied.envelope.Topic)[0] // the topic and message ID
		if m.byDedupKey[id] == nil {
			break
		}
	}

	// The copy is stored as published, so that it is never claimed. Its due time is the time of the
	// edit, and a finish time in the future extends its retention, because Purge measures a row's age from that time.
	// The editor's name, by, is stored as the first line of the error text, where List and Find read it.
	m.lastSeq++
	copied.seq = m.lastSeq
	copied.state = Forwarded
	copied.due = time.Now()
	copied.finishedAt = time.Now().Add(originalRetention)
	copied.envelope.DueAt = copied.due
	copied.lastError = rowformat.EditorLine(by) + row.lastError

	m.rows[copied.seq] = &copied
	m.byDedupKey[id] = &copied
}

// originalRetention is the minimum retention of the original version of an edited message.
const originalRetention = 30 * 24 * time.Hour
