package outboxstore

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/rowformat"
)

// Edit changes a dead message and requeues it. See [Store.Edit].
func (m *Memory) Edit(ctx context.Context, seq int64, change inbox.Edit) (Changed, error) {
	if err := m.Validate(); err != nil {
		return Changed{}, err
	}
	if err := errors.Join(change.Validate(), m.limits.checkEdit(change)); err != nil {
		return Changed{}, err
	}
	m.mu.Lock()
	row := m.rows[seq]
	if row == nil || row.state != Dead {
		m.mu.Unlock()
		return Changed{Asked: 1}, nil
	}
	m.keepAsWas(row, change.By)
	row.envelope = row.envelope.copy()
	if change.Payload != nil {
		row.envelope.Message.Payload = slices.Clone(change.Payload)
	}
	if change.Metadata != nil {
		row.envelope.Message.Metadata = maps.Clone(change.Metadata)
	}
	m.mu.Unlock()
	return m.Requeue(ctx, seq)
}

// keepAsWas saves a copy of a dead row before it is edited. The copy's topic gets a suffix such as
// " (as it was 1)", with the first unused number, so that the copy is not a duplicate of the edited
// row. The caller must hold m.mu.
func (m *Memory) keepAsWas(row *memoryRow, by string) {
	copied := *row
	copied.envelope = row.envelope.copy()
	copied.envelope.IdempotencyKey, copied.original = "", true
	for n := 1; ; n++ {
		copied.envelope.Topic = row.envelope.Topic + rowformat.OriginalSuffix(n)
		if m.taken[copied.envelope.identities(copied.envelope.Topic)[0]] == nil {
			break
		}
	}
	m.seq++
	copied.seq, copied.state, copied.due, copied.finished = m.seq, Forwarded, time.Now(), time.Now().Add(keptAsWas)
	copied.envelope.DueAt = copied.due
	copied.lastError = rowformat.EditorLine(by) + row.lastError
	m.rows[copied.seq] = &copied
	m.taken[copied.envelope.identities(copied.envelope.Topic)[0]] = &copied
}

// keptAsWas is the minimum retention of the original version of an edited message.
const keptAsWas = 30 * 24 * time.Hour
