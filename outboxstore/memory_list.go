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
	// m.page imitates the SQL statement. listMatching adds the filters that a database cannot evaluate: the error
	// group, and the difference between published rows and the originals of edited messages.
	rows, err := listMatching(ctx, filter, time.Now(), m.page)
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
	// Read the first row from seq on. If row seq is missing, that is a later row, which the check below rejects.
	rows, err := m.page(ctx, Filter{After: seq - 1, Limit: 1})
	if err != nil {
		return Row{}, err
	}

	if len(rows) == 0 || rows[0].Seq != seq {
		return Row{}, ErrNoRow
	}

	return rows[0], nil
}

// page returns the committed rows that the SQL store's list statement would select, with their payloads.
// They are in sequence order, start after f.After, and number at most f.Limit.
func (m *Memory) page(ctx context.Context, f Filter) ([]Row, error) {
	if err := f.setDefaultsAndValidate(); err != nil {
		return nil, err
	}

	if err := m.checkUsable(ctx); err != nil {
		return nil, err
	}

	m.mu.Lock()
	defer m.mu.Unlock()

	now := time.Now()
	var found []*memoryRow
	for _, row := range m.rows {
		if row.openTx == nil && row.seq > f.After && row.matches(f, now) {
			found = append(found, row)
		}
	}

	slices.SortFunc(found, func(a, b *memoryRow) int { return cmp.Compare(a.seq, b.seq) })
	found = found[:min(f.Limit, len(found))]

	rows := make([]Row, len(found))
	for i, row := range found {
		rows[i] = row.toRow()
	}

	return rows, nil
}

// toRow returns a copy of r in its exported form.
//
// If r is the saved original of an edited message, the result has the state [Edited] and the message's real topic.
func (r *memoryRow) toRow() Row {
	row := Row{
		Seq:        r.seq,
		State:      r.state,
		Envelope:   r.envelope.clone(),
		Attempt:    r.attempt,
		Rejections: r.rejections,
		LastError:  r.lastError,
		Owner:      r.owner,
		LeaseUntil: r.leaseUntil.UTC(),
		FinishedAt: r.finishedAt.UTC(),
		Canceled:   r.canceled,
		Erased:     r.erased,
	}
	return row.decodeIfEditOriginal()
}

// matches applies the fields of f that a database evaluates, except After and Limit.
func (r *memoryRow) matches(f Filter, now time.Time) bool {
	excludes := func(want, got string) bool { return want != "" && want != got }
	if excludes(string(f.State), string(r.state)) ||
		excludes(f.Topic, r.envelope.Topic) ||
		excludes(f.Tenant, r.envelope.Tenant) ||
		excludes(f.OrderingKey, r.envelope.OrderingKey) {
		return false
	}

	// The age of a published or dead row is measured from its finish time, and that of any other row from its due time.
	agesFrom := r.finishedAt
	if agesFrom.IsZero() {
		agesFrom = r.due
	}
	oldEnough := f.Age == 0 || !agesFrom.After(now.Add(-f.Age))

	return strings.Contains(r.lastError, f.Error) && oldEnough
}
