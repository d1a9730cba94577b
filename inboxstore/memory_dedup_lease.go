package inboxstore

import (
	"context"
	"crypto/rand"
	"errors"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/backend"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// This file implements leased mode for a Memory. In that mode a handler runs outside a transaction, so no row lock
// keeps other deliveries away. The inbox row is committed with a lease instead: a random token and an expiry. Only the
// holder of the token can renew the lease, complete it (the message is then processed) or release it (the row is then
// deleted). After the expiry, another delivery can replace the row.

// memoryLease is the lease on a message that is handled outside a transaction.
type memoryLease struct {
	token string
	until time.Time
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

// TakeLease implements [storeapi.Leases].
func (m memoryProtocol) TakeLease(
	ctx context.Context,
	key inbox.Key,
	d time.Duration,
	firsts *delivery.Firsts,
) (inbox.Outcome, delivery.Lease, error) {
	if err := errors.Join(validateLease(key, d), m.Validate()); err != nil {
		return inbox.InFlight, delivery.Lease{}, err
	}

	outcome, err := m.tryBegin(ctx, key, delivery.BeginOptions{Firsts: firsts})
	if err != nil {
		return outcome, delivery.Lease{}, err
	}
	if outcome == inbox.Duplicate {
		return outcome, delivery.Lease{}, nil
	}

	return outcome, m.dedup.finishTakeLease(key, outcome, d), nil
}

// finishTakeLease finishes TakeLease after TryBegin has returned outcome. For Fresh, it puts a new lease on the row that
// TryBegin has just inserted. For InFlight, it changes nothing, and returns only the time left on the other
// delivery's lease.
func (d *memoryDedup) finishTakeLease(key inbox.Key, outcome inbox.Outcome, duration time.Duration) delivery.Lease {
	d.mu.Lock()
	defer d.mu.Unlock()

	row := d.rowOf(key)
	switch {
	case outcome == inbox.Fresh:
		row.lease = &memoryLease{token: rand.Text(), until: time.Now().Add(duration)}
		return delivery.Lease{Receipt: row.lease.token}
	// The other delivery has released the message or rolled back since TryBegin.
	case row == nil:
		return delivery.Lease{}
	}

	left, _ := row.leaseLeft()
	return delivery.Lease{Left: left}
}

// RenewLease implements [storeapi.Leases].
func (m memoryProtocol) RenewLease(ctx context.Context, key inbox.Key, lease delivery.Lease, d time.Duration) error {
	if err := m.Validate(); err != nil {
		return err
	}
	return m.dedup.changeLease(ctx, key, lease, func(row *memoryRow) { row.lease.until = time.Now().Add(d) })
}

// CompleteLease implements [storeapi.Leases].
func (m memoryProtocol) CompleteLease(ctx context.Context, key inbox.Key, lease delivery.Lease) error {
	if err := m.Validate(); err != nil {
		return err
	}
	return m.dedup.changeLease(ctx, key, lease, func(row *memoryRow) {
		row.lease = nil

		// The retention of a processed message is measured from this time.
		row.recordedAt = time.Now()
	})
}

// StoreSuccess implements [storeapi.Leases]. A Memory stores the success like a committed dead hook.
func (m memoryProtocol) StoreSuccess(ctx context.Context, key inbox.Key) error {
	if err := m.Validate(); err != nil {
		return err
	}
	return m.dedup.work.Do(uow.Detach(ctx), func(ctx context.Context) error {
		_, err := m.tryBegin(ctx, hookKeyOf(key), delivery.BeginOptions{})
		return err
	})
}

// ReleaseLease implements [storeapi.Leases].
func (m memoryProtocol) ReleaseLease(ctx context.Context, key inbox.Key, lease delivery.Lease) error {
	if err := m.Validate(); err != nil {
		return err
	}

	// A message that Accept stored has no lease in its inbox row. The Subscriber owns its lease, and ends it after the
	// nack. noteRolledBack tells the Subscriber that this run has stored no outcome.
	if c := acceptedClaim(m.shared.storeID, key); c != nil {
		c.noteRolledBack()
		return nil
	}
	return m.dedup.changeLease(ctx, key, lease, m.dedup.remove)
}

// changeLease applies change to the leased inbox row when the unit of work of ctx commits. change runs with d.mu held.
// The row is locked until that transaction ends, and other deliveries wait for it.
//
// It returns [inbox.ErrLeaseLost] unless the row has the given lease token. An expired lease still counts until
// another delivery replaces the row.
func (d *memoryDedup) changeLease(ctx context.Context, key inbox.Key, lease delivery.Lease, change func(*memoryRow)) error {
	conn, err := d.work.Conn(ctx)
	if err != nil {
		return err
	}

	d.mu.Lock()
	defer d.mu.Unlock()

	row := d.rows[messageIdentityOf(key)]
	if row == nil || row.lease == nil || row.lease.token != lease.Receipt {
		return inbox.ErrLeaseLost
	}

	// Memory does not wait for another transaction that is changing the row, and treats the lease as lost.
	if row.lockedBy != nil && row.lockedBy != conn {
		return inbox.ErrLeaseLost
	}

	err = backend.Of(d.work).AfterEnd(ctx, func(committed bool) {
		d.mu.Lock()
		defer d.mu.Unlock()

		// A transaction can change one lease several times. Only the first of its callbacks to run unlocks the row.
		if row.lockedBy == conn {
			row.lockedBy = nil
			close(row.unlocked)
		}

		if committed {
			change(row)
		}
	})
	if err != nil {
		return err
	}

	// The row is locked only now that the callback which unlocks it is registered. The callback needs d.mu, so it
	// cannot run before this.
	if row.lockedBy == nil {
		row.lockedBy = conn
		row.unlocked = make(chan struct{})
	}
	return nil
}
