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
func (m *Memory) Postpone(ctx context.Context, p inbox.Postponed, pause func(attempts int) time.Duration) (attempts int, wait time.Duration, err error) {
	held := heldBy(ctx, p.Key)
	if held != nil && !sameRows(held.store, m) {
		return held.store.lifecycle().Postpone(ctx, p, pause)
	}
	opts := optionsOf(ctx)
	if err := m.requireOwnRow(held, newRecord(p, opts)); err != nil { // Fail is not rolled back
		return 0, 0, err
	}
	if attempts, err = m.countPostponed(ctx, p, opts); err != nil {
		return 0, 0, err
	}
	if wait = pause(attempts); wait <= 0 {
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

// enqueue appends a record to the retry queue. If the queue already has the message, that entry
// keeps its position and may get the new content; see Store.enqueue. The caller holds the lock.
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

// Behind behaves like [Store.Behind].
func (m *Memory) Behind(ctx context.Context, p inbox.Postponed) (kept, waits bool, err error) {
	if err := m.made(); err != nil || heldBy(ctx, p.Key) != nil {
		return false, false, err
	}
	opts := optionsOf(ctx)
	how, id := opts.Queueing, identities(p.Key)[0]
	if how.Blocked != nil {
		*how.Blocked = func(context.Context) bool {
			m.mu.Lock()
			defer m.mu.Unlock()
			return m.head(p) != ""
		}
	}
	defer wakeConsumer(m, p.Key.Consumer)
	m.mu.Lock()
	defer m.mu.Unlock()
	m.mergeKeys(&p, opts.Details)
	known, r := m.retryingOrDead(id), newRecord(p, opts)
	verdict, taken := r.compare(known)
	switch head, row := m.head(p), m.rows[id]; {
	case known != nil && (how.KeepStored || how.KeepIdentical && r.isUnchanged(known)):
		return true, false, nil
	case head != "" && how.Check && !r.isUnchanged(known):
		return false, false, delivery.ErrBlocked
	case head == "" && !how.Force, row != nil && row.processed():
		return false, false, nil
	case row.taken():
		return true, false, nil
	case how.Refuse:
		return false, false, delivery.ErrBlocked
	case taken != nil:
		return false, false, taken
	case head == p.Key.MessageID && !how.KeepFirst && !how.Force && yieldsToRedelivery(known):
		return false, true, nil
	case verdict != ident.Keep:
		r.inheritKey(known)
		m.enqueue(r)
	}
	return true, false, nil
}

// requireOwnRow returns [delivery.ErrIDTaken] if a failed delivery from a broker needs a separate row.
func (m *Memory) requireOwnRow(held *claim, failed *record) error {
	if err := m.made(); err != nil || held != nil || failed.direct {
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

// acceptedHead is what [Memory.head] returns instead of an ID if the first unprocessed message of
// an ordering key was stored by Accept. It is not a valid message ID.
const acceptedHead = "\x00"

// head returns the ID of the first unprocessed message with the ordering key of p, like
// [Store.head]. The caller holds the lock.
func (m *Memory) head(p inbox.Postponed) string {
	if p.OrderingKey == "" {
		return ""
	}
	accepted, hasAccepted := m.acceptedHeads(p.Key.Consumer)[p.OrderingKey]
	hasAccepted = hasAccepted && !m.isScheduledAfter(p.Key.Consumer, accepted, time.Now())
	for _, r := range m.retriesOf(p.Key.Consumer) {
		id := identities(r.key)[0]
		switch row := m.rows[id]; {
		case r.orderingKey != p.OrderingKey:
		case row != nil && row.processed():
			delete(m.retries, id)
		case hasAccepted && accepted <= r.after:
			return acceptedHead
		default:
			return r.key.MessageID
		}
	}
	if hasAccepted {
		return acceptedHead
	}
	return ""
}

// Retire behaves like [Store.Retire].
func (m *Memory) Retire(_ context.Context, key inbox.Key) error {
	if err := m.made(); err != nil {
		return err
	}
	m.mu.Lock()
	delete(m.retries, identities(key)[0])
	m.mu.Unlock()
	wakeConsumer(m, key.Consumer)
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
