package outboxstore

import (
	"context"
	"fmt"
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/storage"
)

// Complete marks leased rows as published. See [Store.Complete].
func (m *Memory) Complete(_ context.Context, leases []Lease, keep bool) (int, error) {
	return m.change("complete", plain(leases), func(row *memoryRow, _ wireLease, now time.Time) {
		if !keep {
			m.remove(row)
		}
		row.finish(Forwarded, now)
	})
}

// Release ends leases without counting a rejection. See [Store.Release].
func (m *Memory) Release(ctx context.Context, releases []Release) (int, error) {
	_, opts := storage.TakeOptions[storage.LeaseOptions](ctx)
	list := make([]wireLease, len(releases))
	for i, r := range releases {
		list[i] = wireLease{Seq: r.Lease.Seq, Receipt: r.Lease.Receipt, Delay: r.Delay.Microseconds()}
	}
	return m.change("release", list, func(row *memoryRow, l wireLease, now time.Time) {
		row.attempt -= unusedClaims(opts)
		row.free(l, now)
	})
}

// Renew extends leases. See [Store.Renew].
func (m *Memory) Renew(_ context.Context, leases []Lease, lease time.Duration) (int, error) {
	if lease < time.Millisecond {
		return 0, fmt.Errorf("outboxstore: renew: the lease must be at least 1ms, got %s", lease)
	}
	return m.change("renew", plain(leases), func(row *memoryRow, _ wireLease, now time.Time) { row.until = now.Add(lease) })
}

// Reject records a rejection for each row. See [Store.Reject].
func (m *Memory) Reject(_ context.Context, rejections []Rejection) (int, error) {
	return m.change("reject", rejected(rejections), func(row *memoryRow, l wireLease, now time.Time) {
		row.rejections++
		if l.unclassified {
			row.unclassified++
		}
		row.lastError = l.Error
		switch {
		case row.rejections >= l.Allowed:
			row.finish(Dead, now)
		case !l.Held:
			row.free(l, now)
		}
	})
}

// change applies fn to each row in list whose lease token is still current.
func (m *Memory) change(op string, list []wireLease, fn func(row *memoryRow, l wireLease, now time.Time)) (int, error) {
	if err := m.Validate(); err != nil || len(list) == 0 {
		return 0, err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	now := time.Now()
	var changed []int64
	for _, l := range list {
		row := m.rows[l.Seq]
		if row != nil && row.staged == nil && row.state == Leased && row.receipt == l.Receipt {
			fn(row, l, now)
			changed = append(changed, l.Seq)
		}
	}
	return len(changed), lost(op, list, changed)
}

// free ends the row's lease. A positive l.Delay postpones the row's due time to now plus that
// delay.
func (r *memoryRow) free(l wireLease, now time.Time) {
	r.state, r.owner, r.receipt, r.until = Pending, "", "", time.Time{}
	if at := now.Add(time.Duration(l.Delay) * time.Microsecond); l.Delay > 0 && at.After(r.due) {
		r.due, r.envelope.DueAt = at, at
	}
}

func (r *memoryRow) finish(state State, now time.Time) {
	r.state, r.owner, r.receipt, r.until, r.finished = state, "", "", time.Time{}, now
}
