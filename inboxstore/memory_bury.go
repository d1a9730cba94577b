package inboxstore

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/rowformat"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// Bury behaves like [Store.Bury].
func (m *Memory) Bury(ctx context.Context, d inbox.Dead) error {
	opts := optionsOf(ctx)
	failed := newDeadRecord(d, opts)
	if err := errors.Join(failed.key.Validate(), m.Validate()); err != nil {
		return err
	}
	held := heldBy(ctx, failed.key)
	if held != nil && !sameRows(held.store, m) {
		return errors.Join(held.store.lifecycle().Bury(ctx, d), m.Forget(ctx, d.Consumer, d.MessageID))
	}
	hook, reserve, bury := newDeadHook(delivery.DeadHookIn(ctx), d, failed, opts), m.reserveUnhandled, m.buryUnhandled
	if held != nil && !held.retry {
		reserve, bury = m.reserveAccepted, m.buryAccepted
	}
	var buryErr error
	err := m.work.Do(uow.Detach(hook.limited(ctx)), func(ctx context.Context) error {
		if err := reserve(ctx, held, failed); err != nil {
			return err
		}
		if err := m.requireOwnRow(held, failed); err != nil {
			return err
		}
		if id := hook.key.MessageID; id != d.MessageID { // the row is a second copy of that message
			if seen, err := m.Seen(ctx, inbox.Key{Consumer: d.Consumer, MessageID: id}); err != nil || seen {
				return cmp.Or(err, delivery.ErrDuplicate)
			}
		}
		// Marking a message as dead cannot be rolled back here, so it follows the commit. Callbacks
		// run in reverse order: this one runs after those of the hook, and before the reservation ends.
		if err := uow.AfterCommit(ctx, func() { buryErr = bury(uow.Detach(ctx), held, failed) }); err != nil {
			return err
		}
		return hook.run(ctx, m.TryBegin)
	})
	if err != nil {
		return hook.blame(err)
	}
	if buryErr == nil {
		buried(m, held, failed)
		return hook.handling.Finish(ctx)
	}
	return buryErr
}

// reserveAccepted checks that held is still the lease of a message that Accept stored, and extends
// that lease beyond the dead hook's timeout.
func (m *Memory) reserveAccepted(ctx context.Context, held *claim, _ *record) error {
	if n, err := m.queue(held.key.Consumer).Renew(ctx, []outboxstore.Lease{held.lease}, time.Minute); n == 0 {
		return errors.Join(inbox.ErrInFlight, err)
	}
	return nil
}

// buryAccepted marks a message that Accept stored as dead, if held is still its lease.
func (m *Memory) buryAccepted(ctx context.Context, held *claim, r *record) error {
	return m.removeAccepted(ctx, held, func(e outboxstore.Envelope) {
		delete(m.dead, identities(held.key)[0])
		r.key, r.message, r.origin = held.key, e.Message, rowformat.Origin{}
		m.markDead(r, e)
	})
}

// reserveUnhandled inserts an inbox row for the message, which buryUnhandled removes again. It
// returns an error if the message is processed, accepted or being handled.
func (m *Memory) reserveUnhandled(ctx context.Context, held *claim, r *record) error {
	if err := unlessFresh(m.TryBegin(ctx, r.confirmedKey())); err != nil || held == nil {
		return err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if retry := m.retries[identities(held.key)[0]]; retry == nil || retry.receipt != held.lease.Receipt {
		return inbox.ErrInFlight
	}
	return nil
}

// buryUnhandled marks a message that reserveUnhandled has reserved as dead.
func (m *Memory) buryUnhandled(_ context.Context, held *claim, r *record) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.remove(m.rowOf(r.confirmedKey()))
	if r.movedFrom != "" {
		id := identities(inbox.Key{Consumer: r.key.Consumer, MessageID: r.movedFrom})[0]
		if m.retryingOrDead(id) == nil {
			return inbox.ErrInFlight
		}
		delete(m.retries, id)
		delete(m.dead, id)
	}
	if held != nil || r.origin.Broker {
		retry, err := m.failRetry(held, r)
		if err != nil {
			return err
		}
		r = &retry.record
	}
	m.markDead(r, r.envelope())
	return nil
}
