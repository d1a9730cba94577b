package inboxstore

import (
	"context"
	"crypto/rand"
	"errors"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
)

// memoryLease is the lease on a message that is handled outside a transaction.
type memoryLease struct {
	receipt string
	until   time.Time
}

// leaseLeft returns the time left on the row's lease. expired reports that the row has a lease and
// that it has expired.
func (r *memoryRow) leaseLeft() (left time.Duration, expired bool) {
	if r.lease == nil {
		return 0, false
	}
	left = time.Until(r.lease.until)
	return max(0, left), left <= 0
}

// TakeLease behaves like [Store.TakeLease].
func (m *Memory) TakeLease(ctx context.Context, key inbox.Key, d time.Duration) (inbox.Outcome, inbox.Lease, error) {
	if err := errors.Join(validateLease(key, d), m.Validate()); err != nil {
		return inbox.InFlight, inbox.Lease{}, err
	}

	outcome, err := m.TryBegin(ctx, key)
	if err != nil {
		return outcome, inbox.Lease{}, err
	}
	if outcome == inbox.Duplicate {
		return outcome, inbox.Lease{}, nil
	}

	return outcome, m.dedup.lease(key, outcome, d), nil
}

// lease leases the row of a fresh message. For a message in flight, it returns only the time left on
// the other delivery's lease.
func (d *memoryDedup) lease(key inbox.Key, outcome inbox.Outcome, duration time.Duration) inbox.Lease {
	d.mu.Lock()
	defer d.mu.Unlock()

	row := d.rowOf(key)
	switch {
	case outcome == inbox.Fresh:
		row.lease = &memoryLease{receipt: rand.Text(), until: time.Now().Add(duration)}
		return inbox.Lease{Receipt: row.lease.receipt}
	case row == nil:
		return inbox.Lease{}
	}

	left, _ := row.leaseLeft()
	return inbox.Lease{Left: left}
}

// RenewLease behaves like [Store.RenewLease].
func (m *Memory) RenewLease(ctx context.Context, key inbox.Key, lease inbox.Lease, d time.Duration) error {
	if err := m.Validate(); err != nil {
		return err
	}
	return m.dedup.changeLease(ctx, key, lease, func(row *memoryRow) { row.lease.until = time.Now().Add(d) })
}

// CompleteLease behaves like [Store.CompleteLease].
func (m *Memory) CompleteLease(ctx context.Context, key inbox.Key, lease inbox.Lease) error {
	if err := m.Validate(); err != nil {
		return err
	}
	return m.dedup.changeLease(ctx, key, lease, func(row *memoryRow) {
		row.lease = nil
		row.at = time.Now()
	})
}

// ReleaseLease behaves like [Store.ReleaseLease].
func (m *Memory) ReleaseLease(ctx context.Context, key inbox.Key, lease inbox.Lease) error {
	if err := m.Validate(); err != nil {
		return err
	}
	if c := claimOf(m.shared.origin, key); c != nil {
		c.settle(false)
		return nil
	}
	return m.dedup.changeLease(ctx, key, lease, m.dedup.remove)
}

// changeLease applies change to the leased inbox row when the unit of work of ctx commits. The row
// is locked until that transaction ends, and other deliveries wait for it.
func (d *memoryDedup) changeLease(ctx context.Context, key inbox.Key, lease inbox.Lease, change func(*memoryRow)) error {
	conn, err := d.work.Conn(ctx)
	if err != nil {
		return err
	}

	d.mu.Lock()
	defer d.mu.Unlock()

	row := d.rows[messageIdentityOf(key)]
	if row == nil || row.lease == nil || row.lease.receipt != lease.Receipt {
		return inbox.ErrLeaseLost
	}
	if row.lockedBy != nil && row.lockedBy != conn {
		return inbox.ErrLeaseLost
	}

	err = d.work.AfterEnd(ctx, func(committed bool) {
		d.mu.Lock()
		defer d.mu.Unlock()

		if row.lockedBy == conn {
			row.lockedBy = nil
			close(row.ended)
		}

		if committed {
			change(row)
		}
	})
	if err != nil {
		return err
	}

	if row.lockedBy == nil {
		row.lockedBy = conn
		row.ended = make(chan struct{})
	}
	return nil
}
