package inboxstore

import (
	"context"
	"errors"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
)

// memoryOriginal is the saved original of an edited message.
type memoryOriginal struct {
	EditedRow
	erased bool
}

// EditDead is like [Store.EditDead], but the saved original is never purged.
func (m *Memory) EditDead(ctx context.Context, seq int64, change inbox.Edit) (Changed, error) {
	if err := errors.Join(validateEdit(ctx, m.ReadDead, seq, change), m.made()); err != nil {
		return Changed{}, err
	}
	var before DeadRow
	changed, err := m.operateDead([]int64{seq}, func(d memoryDead) (bool, error) {
		before = d.row()
		d.edit(change)
		return m.replay(ctx, d)
	})
	if changed.Changed == 0 {
		return changed, err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.lastSeq++
	before.Seq, before.DiedAt = m.lastSeq, time.Now()
	m.edited = append(m.edited, memoryOriginal{EditedRow: EditedRow{before, change.By}})
	return changed, err
}

// ReadEdited behaves like [Store.ReadEdited].
func (m *Memory) ReadEdited(_ context.Context, seq int64) (EditedRow, error) {
	if err := m.made(); err != nil {
		return EditedRow{}, err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, row := range m.edited {
		if row.Seq == seq {
			row.Envelope = copyOf(row.Envelope)
			return row.EditedRow, nil
		}
	}
	return EditedRow{}, ErrNoRow
}
