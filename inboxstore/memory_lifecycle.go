package inboxstore

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	ident "github.com/watermill-inbox/watermill-inbox/internal/identity"
	"github.com/watermill-inbox/watermill-inbox/internal/rowformat"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// This file mirrors the transitions of lifecycle.go.

// Postpone behaves like [Store.Postpone].
func (m *Memory) Postpone(ctx context.Context, p inbox.Postponed, backoff func(attempts int) time.Duration) (attempts int, wait time.Duration, err error) {
	held := heldBy(ctx, p.Key)
	if held != nil && !sameRows(held.store, m) {
		return held.store.lifecycle().Postpone(ctx, p, backoff)
	}
	opts := optionsOf(ctx)
	if err := m.requireOwnRow(held, newRecord(p, opts)); err != nil { // Fail is not rolled back
		return 0, 0, err
	}
	if attempts, err = m.countPostponed(ctx, p, opts); err != nil {
		return 0, 0, err
	}
	if wait = backoff(attempts); wait <= 0 {
		return attempts, 0, nil
	}
	failed := newRecord(p, opts)
	failed.fail(p.Error, attempts)
	if err := m.schedule(ctx, held, failed, wait); err != nil {
		return 0, 0, err
	}
	scheduled(m, held, failed, wait)
	return attempts, wait, nil
}

func (m *Memory) schedule(ctx context.Context, held *claim, failed *record, wait time.Duration) error {
	if held != nil && !held.retry {
		rejection := outboxstore.Rejection{Lease: held.lease, Error: failed.lastError.String, Delay: wait, Allowed: math.MaxInt32}
		if n, err := m.queue(held.key.Consumer).Reject(ctx, []outboxstore.Rejection{rejection}); n == 0 {
			return errors.Join(inbox.ErrInFlight, err)
		}
		return nil
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if held == nil && m.rows[identities(failed.key)[0]].taken() {
		return nil
	}
	r, err := m.failRetry(held, failed)
	if err == nil {
		r.receipt, r.due = "", time.Now().Add(wait)
	}
	return err
}

// failRetry stores the error and attempt count of a failed delivery in the retry queue. If held is
// nil, the message came directly from a broker and is enqueued first. The caller holds the lock.
func (m *Memory) failRetry(held *claim, failed *record) (*memoryRetry, error) {
	r := m.retries[identities(failed.key)[0]]
	switch {
	case held == nil:
		known := m.retryingOrDead(identities(failed.key)[0])
		if _, err := failed.compare(known); err != nil {
			return nil, err
		}
		failed.inheritKey(known)
		r = m.enqueue(failed)
	case r == nil || r.receipt != held.lease.Receipt:
		return nil, inbox.ErrInFlight
	default:
		r.refineKey(failed)
	}
	r.lastError, r.attempts = failed.lastError, failed.attempts
	return r, nil
}

func (m *Memory) neverFailed(_ context.Context, held *claim) (bool, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	r := m.retries[identities(held.key)[0]]
	return r != nil && r.receipt == held.lease.Receipt && !r.lastError.Valid, nil
}

// enqueue appends a record to the retry queue. If the queue already has the message, that entry
// keeps its position and may get the new content; see inPlace.enqueue. The caller holds the lock.
func (m *Memory) enqueue(r *record) *memoryRetry {
	id := identities(r.key)[0]
	delete(m.dead, id)
	switch known := m.retries[id]; {
	case known == nil:
		m.lastSeq++
		retry := &memoryRetry{record: *r, due: time.Now(), after: m.lastAccepted[r.key.Consumer]}
		retry.seq, retry.message = m.lastSeq, copyMessage(r.message)
		m.retries[id] = retry
	case !known.origin.Edited && (r.origin.KeyConfirmed || !bytes.Equal(known.message.Payload, r.message.Payload)):
		known.key, known.topic, known.message, known.origin = r.key, r.topic, copyMessage(r.message), r.origin
	}
	return m.retries[id]
}

// requireOwnRow returns [delivery.ErrIDTaken] if a failed delivery from a broker needs a separate row.
func (m *Memory) requireOwnRow(held *claim, failed *record) error {
	if err := m.requireInit(); err != nil || held != nil || failed.direct {
		return err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	failed.attempts = max(failed.attempts, 1)
	_, err := failed.compare(m.retryingOrDead(identities(failed.key)[0]))
	return err
}

func (m *Memory) readCopy(_ context.Context, key inbox.Key) (c ident.Copy, _ error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if known := m.retryingOrDead(identities(key)[0]); known != nil {
		c = known.copy()
		c.Message = c.Message.Copy()
	}
	return c, nil
}

// copiesOfID behaves like [Store.copyIDs]. An empty consumer matches all. The caller holds the lock.
func (m *Memory) copiesOfID(consumer, messageID string) (found []identity) {
	from, to := ident.CopyRange(messageID)
	for _, id := range slices.AppendSeq(slices.Collect(maps.Keys(m.retries)), maps.Keys(m.dead)) {
		if (consumer == "" || id.consumer == consumer) && from <= id.value && id.value < to && ident.OfRow(id.value, m.retryingOrDead(id).origin) == messageID {
			found = append(found, id)
		}
	}
	return found
}

// retryingOrDead returns the message with the given identity that is in the retry queue or dead, or
// nil. The caller holds the lock.
func (m *Memory) retryingOrDead(id identity) *record {
	if retry := m.retries[id]; retry != nil {
		return &retry.record
	}
	if dead := m.dead[id]; dead != nil {
		return &dead.record
	}
	return nil
}

// markDead stores a dead message and resets its failure count. The caller holds the lock.
func (m *Memory) markDead(r *record, e outboxstore.Envelope) {
	id, dead := identities(r.key)[0], &memoryDead{record: *r, details: e, diedAt: time.Now()}
	if known := m.dead[id]; known != nil {
		dead.seq = known.seq
	} else {
		m.lastSeq++
		dead.seq = m.lastSeq
	}
	dead.message, dead.details.Message, dead.details.DueAt = copyMessage(r.message), nil, time.Time{}
	dead.origin.Invalid = ""
	m.dead[id] = dead
	delete(m.failures, id)
	delete(m.retries, id)
}

// replay makes a dead message pending again and reports whether it did so.
func (m *Memory) replay(ctx context.Context, d memoryDead) (requeued bool, err error) {
	id := identities(d.key)[0]
	if d.origin.Broker {
		m.mu.Lock()
		defer m.mu.Unlock()
		row, current := m.rowOf(d.confirmedKey()), m.dead[id]
		if row.taken() || current == nil || current.seq != d.seq {
			return false, nil
		}
		m.enqueue(&d.record).attempts = 0
		delete(m.failures, id)
		return true, nil
	}
	e := d.row().Envelope
	e.Topic, e.DueAt = cmp.Or(e.Topic, d.key.Consumer), time.Now()
	e.Message.Metadata = rowformat.TextMetadata(e.Message.Metadata) // the queue accepts only text
	err = m.work.Do(uow.Detach(ctx), func(ctx context.Context) error {
		results, err := m.appendStored(ctx, d.key.Consumer, []outboxstore.Envelope{e})
		if requeued = err == nil && results[0].Outcome == outboxstore.Enqueued; requeued {
			return m.Forget(ctx, d.key.Consumer, d.key.MessageID)
		}
		return err
	})
	return requeued, err
}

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
	hook, reserve, bury := newDeadHook(opts.DeadHook(ctx), d, failed, opts), m.reserveUnhandled, m.buryUnhandled
	if held != nil && !held.retry {
		reserve, bury = m.reserveAccepted, m.buryAccepted
	}
	var buryErr error
	err := m.work.Do(uow.Detach(hook.limited(ctx)), func(ctx context.Context) error {
		if err := hook.checkProvisional(ctx, m.requireFree); err != nil {
			return err
		}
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

// requireFree behaves like [Store.requireFree].
func (m *Memory) requireFree(ctx context.Context, key inbox.Key) error {
	if err := unlessFresh(m.TryBegin(ctx, key)); err != nil {
		return err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.remove(m.rowOf(key))
	return nil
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
