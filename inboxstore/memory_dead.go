package inboxstore

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/fingerprint"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

func (f *DeadFilter) fits(consumer, topic, text string, at time.Time) bool {
	return (f.Consumer == "" || f.Consumer == consumer) && (f.Topic == "" || f.Topic == topic) &&
		strings.Contains(text, f.Error) && (f.Group == "" || fingerprint.Matches(f.Group, text)) && time.Since(at) >= f.Age
}

// memoryDead is a dead message.
type memoryDead struct {
	record
	details outboxstore.Envelope // without the message
	diedAt  time.Time
}

func (d *memoryDead) row() DeadRow {
	e := d.details
	e.Message = d.envelope().Message
	return DeadRow{Seq: d.seq, Consumer: d.key.Consumer, Envelope: e, Attempts: d.attempts, LastError: d.lastError.String, DiedAt: d.diedAt}
}

// ListDead behaves like [Store.ListDead].
func (m *Memory) ListDead(_ context.Context, filter DeadFilter) ([]DeadRow, error) {
	if err := errors.Join(filter.prepare(), m.requireInit()); err != nil {
		return nil, err
	}
	var rows []DeadRow
	for _, d := range m.deadRows(func(d *memoryDead) bool {
		return d.seq > filter.After && filter.fits(d.key.Consumer, d.details.Topic, d.lastError.String, d.diedAt)
	}) {
		row := d.row()
		row.Envelope.Message.Payload = nil
		rows = append(rows, row)
	}
	return rows[:min(len(rows), filter.Limit)], nil
}

// ReadDead behaves like [Store.ReadDead].
func (m *Memory) ReadDead(_ context.Context, seq int64) (DeadRow, error) {
	if err := m.requireInit(); err != nil {
		return DeadRow{}, err
	}
	for _, row := range m.deadRows(func(d *memoryDead) bool { return d.seq == seq }) {
		return row.row(), nil
	}
	return DeadRow{}, ErrNoRow
}

// deadRows returns copies of the dead messages for which fit returns true, ordered by row number.
// It omits a message that has a committed inbox row, because it has since been redelivered or
// accepted again.
func (m *Memory) deadRows(fit func(*memoryDead) bool) (rows []memoryDead) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for id, d := range m.dead {
		if row := m.rows[id]; row != nil && row.owner == nil || !fit(d) {
			continue
		}
		row := *d
		row.message = copyMessage(d.message)
		rows = append(rows, row)
	}
	slices.SortFunc(rows, func(x, y memoryDead) int { return cmp.Compare(x.seq, y.seq) })
	return rows
}

// ReplayDead is like [Store.ReplayDead]. If the application stored the dead message by calling
// [Memory.Bury] directly, the replay converts binary metadata to valid text.
func (m *Memory) ReplayDead(ctx context.Context, seqs ...int64) (Changed, error) {
	return m.operateDead(seqs, func(d memoryDead) (bool, error) { return m.replay(ctx, d) })
}

// ReplayAllDead behaves like [Store.ReplayAllDead].
func (m *Memory) ReplayAllDead(ctx context.Context, filter DeadFilter) (Changed, error) {
	return replayPage(ctx, filter, m.ListDead, m.ReplayDead)
}

// DiscardDead behaves like [Store.DiscardDead].
func (m *Memory) DiscardDead(_ context.Context, seqs ...int64) (Changed, error) {
	return m.operateDead(seqs, func(memoryDead) (bool, error) { return true, nil })
}

// DiscardAllDead behaves like [Store.DiscardAllDead].
func (m *Memory) DiscardAllDead(ctx context.Context, filter DeadFilter) (Changed, error) {
	return onPage(ctx, filter, m.ListDead, deadNumber, m.DiscardDead)
}

// operateDead calls operation for each dead message in seqs, and removes the dead row if operation
// returns true.
func (m *Memory) operateDead(seqs []int64, operation func(memoryDead) (bool, error)) (Changed, error) {
	if err := m.requireInit(); err != nil {
		return Changed{}, err
	}
	seqs = slices.Compact(slices.Sorted(slices.Values(seqs)))
	total := Changed{Asked: len(seqs)}
	var errs []error
	for _, row := range m.deadRows(func(d *memoryDead) bool { return slices.Contains(seqs, d.seq) }) {
		changed, err := operation(row)
		errs = append(errs, err)
		if changed {
			total.Changed++
			id := identities(row.key)[0]
			m.mu.Lock()
			// Delete only the entry that was read above. If the row number differs, the message has
			// meanwhile been marked as dead again, and that new entry must stay.
			if d := m.dead[id]; d != nil && d.seq == row.seq {
				delete(m.dead, id)
			}
			m.mu.Unlock()
			wakeConsumer(m, row.key.Consumer)
		}
	}
	return total, errors.Join(errs...)
}

// memoryOriginal is the saved original of an edited message.
type memoryOriginal struct {
	EditedRow
	erased bool
}

// EditDead is like [Store.EditDead], but the saved original is never purged.
func (m *Memory) EditDead(ctx context.Context, seq int64, change inbox.Edit) (Changed, error) {
	if err := errors.Join(validateEdit(ctx, m.ReadDead, seq, change), m.requireInit()); err != nil {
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
	if err := m.requireInit(); err != nil {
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
