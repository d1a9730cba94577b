package outboxstore

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"
)

// List returns one page of the rows that match filter. It does not return payloads; use
// [Memory.Read] for those. See [Store.List].
func (m *Memory) List(ctx context.Context, filter Filter) ([]Row, error) {
	rows, err := sift(ctx, filter, m.list)
	if err != nil {
		return nil, fmt.Errorf("outboxstore: list: %w", err)
	}
	for i := range rows {
		rows[i].Envelope.Message.Payload = nil
	}
	return rows, nil
}

// Read returns one row, including its payload. See [Store.Read].
func (m *Memory) Read(ctx context.Context, seq int64) (Row, error) {
	rows, err := m.list(ctx, Filter{After: seq - 1, Limit: 1})
	switch {
	case err != nil:
		return Row{}, err
	case len(rows) == 0 || rows[0].Seq != seq:
		return Row{}, ErrNoRow
	}
	return rows[0], nil
}

func (m *Memory) list(ctx context.Context, f Filter) ([]Row, error) {
	if err := f.prepare(); err != nil {
		return nil, err
	}
	if err := cmp.Or(m.Validate(), ctx.Err()); err != nil {
		return nil, err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	now := time.Now()
	var found []*memoryRow
	for _, row := range m.rows {
		if row.staged == nil && row.seq > f.After && row.fits(f, now) {
			found = append(found, row)
		}
	}
	slices.SortFunc(found, func(a, b *memoryRow) int { return cmp.Compare(a.seq, b.seq) })
	found = found[:min(f.Limit, len(found))]
	rows := make([]Row, len(found))
	for i, row := range found {
		rows[i] = row.row()
	}
	return rows, nil
}

func (r *memoryRow) row() Row {
	return Row{
		Seq: r.seq, State: r.state, Envelope: r.envelope.copy(), Attempt: r.attempt, Rejections: r.rejections,
		LastError: r.lastError, Owner: r.owner, LeaseUntil: r.until.UTC(), FinishedAt: r.finished.UTC(),
		Canceled: r.canceled, Erased: r.erased,
	}.asEdited()
}

func (r *memoryRow) fits(f Filter, now time.Time) bool {
	for _, pair := range [][2]string{
		{string(f.State), string(r.state)}, {f.Topic, r.envelope.Topic}, {f.Tenant, r.envelope.Tenant}, {f.OrderingKey, r.envelope.OrderingKey},
	} {
		if pair[0] != "" && pair[0] != pair[1] {
			return false
		}
	}
	since := r.finished
	if since.IsZero() {
		since = r.due
	}
	return strings.Contains(r.lastError, f.Error) && (f.Age == 0 || !since.After(now.Add(-f.Age)))
}

// Requeue makes dead rows pending again. See [Store.Requeue].
func (m *Memory) Requeue(ctx context.Context, seqs ...int64) (Changed, error) {
	changed, err := m.operate(ctx, seqs, func(row *memoryRow) {
		delete(m.rows, row.seq)
		m.seq++
		row.seq, row.state, row.due, row.finished = m.seq, Pending, time.Now(), time.Time{}
		row.envelope.DueAt, row.attempt, row.rejections, row.unclassified = row.due, 0, 0, 0
		m.rows[row.seq] = row
	})
	if changed.Changed > 0 {
		m.wake.signal()
	}
	return changed, err
}

// RequeueAll requeues one page of the dead rows that match filter. See [Store.RequeueAll].
func (m *Memory) RequeueAll(ctx context.Context, filter Filter) (Changed, error) {
	return onDead(ctx, filter, m.List, m.Requeue)
}

// Discard deletes dead rows. See [Store.Discard].
func (m *Memory) Discard(ctx context.Context, seqs ...int64) (Changed, error) {
	return m.operate(ctx, seqs, m.remove)
}

// DiscardAll deletes one page of the dead rows that match filter. See [Store.DiscardAll].
func (m *Memory) DiscardAll(ctx context.Context, filter Filter) (Changed, error) {
	return onDead(ctx, filter, m.List, m.Discard)
}

// operate applies fn to each of the given rows that is dead.
func (m *Memory) operate(ctx context.Context, seqs []int64, fn func(row *memoryRow)) (Changed, error) {
	seqs = distinct(seqs)
	changed := Changed{Asked: len(seqs)}
	if err := cmp.Or(m.Validate(), ctx.Err()); err != nil {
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
	seqs = distinct(seqs)
	changed, now := Changed{Asked: len(seqs)}, time.Now()
	m.mu.Lock()
	for _, seq := range seqs {
		if row := m.rows[seq]; row != nil && row.state == Pending && row.staged == nil && row.due.After(now) {
			row.due, row.envelope.DueAt = now, now
			changed.Changed++
		}
	}
	m.mu.Unlock()
	m.WakeUp()
	return changed, nil
}

// Purge deletes published and dead rows whose retention has expired. See [Store.Purge].
func (m *Memory) Purge(_ context.Context, policy PurgePolicy) (int64, error) {
	if err := m.Validate(); err != nil {
		return 0, err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	var total int64
	for _, kind := range policy.kinds() {
		deleted := 0
		for _, row := range m.rows {
			if row.state == kind.state && kind.age > 0 && time.Since(row.finished) > kind.age && deleted < policy.chunk() {
				m.remove(row)
				deleted++
			}
		}
		total += int64(deleted)
	}
	return total, nil
}

// Stats returns the number of unpublished rows in each state. See [Store.Stats].
func (m *Memory) Stats(context.Context) (Stats, error) {
	if err := m.Validate(); err != nil {
		return Stats{}, err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	var stats Stats
	for _, row := range m.rows {
		switch {
		case row.staged != nil:
		case row.state == Pending:
			stats.Pending++
			stats.OldestAge = max(stats.OldestAge, time.Since(row.due))
		case row.state == Leased:
			stats.Leased++
		case row.state == Dead:
			stats.Dead++
		}
	}
	return stats, nil
}
