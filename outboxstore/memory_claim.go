package outboxstore

import (
	"cmp"
	"context"
	"crypto/rand"
	"slices"
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/storage"
)

// Claim leases the oldest due rows. See [Store.Claim].
func (m *Memory) Claim(ctx context.Context, request ClaimRequest) ([]Claimed, error) {
	if err := request.validate(); err != nil {
		return nil, err
	}
	if err := cmp.Or(m.Validate(), ctx.Err()); err != nil {
		return nil, err
	}
	filter, err := claimFilter(ctx, m)
	if err != nil {
		return nil, err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	now, receipt := time.Now(), rand.Text()
	due := m.due(now, request.PerKey, storage.ClaimLimits(ctx), filter)
	due = due[:min(request.Limit, len(due))]
	claimed := make([]Claimed, len(due))
	var total int64
	for i, row := range due {
		row.state, row.owner, row.receipt, row.until = Leased, request.Owner, receipt, now.Add(request.Lease)
		row.attempt++
		claimed[i] = Claimed{
			Lease: Lease{Seq: row.seq, Receipt: receipt}, Envelope: row.envelope.copy(),
			Attempt: row.attempt, Rejections: row.rejections, Until: row.until,
		}
		claimed[i].storedBytes = claimed[i].bytes() // a Source that wraps this one may change the message
		if total += claimed[i].storedBytes; total >= request.MaxBytes {
			return claimed[:i+1], nil
		}
	}
	return claimed, nil
}

// due returns the rows that can be leased, in claim order. The caller must hold m.mu.
func (m *Memory) due(now time.Time, perKey int, limits map[string]storage.ClaimLimit, filter storage.TopicFilter) []*memoryRow {
	var open []*memoryRow
	for _, row := range m.rows {
		// Include leased rows even while a handler's open transaction has locked them. They cannot
		// be claimed, but they still block the later rows of their ordering key.
		if row.staged == nil && row.state == Pending || row.state == Leased {
			open = append(open, row)
		}
	}
	slices.SortFunc(open, func(a, b *memoryRow) int { return cmp.Compare(a.seq, b.seq) })

	type lane struct {
		rows   int
		closed bool      // a row of this key cannot be claimed, so later rows cannot be either
		since  time.Time // the latest due time so far
	}
	lanes := map[string]*lane{}
	since := map[int64]time.Time{}
	var due []*memoryRow
	for _, row := range open {
		free := row.state == Pending && !row.due.After(now) || row.state == Leased && row.until.Before(now)
		key := row.envelope.OrderingKey
		limit, limited := limits[key]
		withinLimit := !limited || row.seq <= limit.Seq && (row.attempt > 0 || !row.due.After(limit.Due))
		free = free && row.staged == nil && row.lock == nil && withinLimit && filter.Selects(row.envelope.Topic)
		if key == "" {
			if free {
				due, since[row.seq] = append(due, row), row.due
			}
			continue
		}
		l := lanes[key]
		if l == nil {
			l = &lane{}
			lanes[key] = l
		}
		l.closed = l.closed || !free || l.rows == perKey
		if l.closed {
			continue
		}
		l.rows++
		if row.due.After(l.since) {
			l.since = row.due
		}
		due, since[row.seq] = append(due, row), l.since
	}
	slices.SortStableFunc(due, func(a, b *memoryRow) int { return since[a.seq].Compare(since[b.seq]) })
	return due
}
