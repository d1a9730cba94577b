package inboxstore

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"math"
	"sync"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/base/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/consume/delivery"
	ident "github.com/watermill-inbox/watermill-inbox/internal/consume/identity"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// memoryRetries counts the failures of a Memory, and retries, buries and replays its messages. It
// mirrors the transitions of the SQL store.
type memoryRetries struct {
	mu      *sync.Mutex
	work    *uow.UnitOfWork
	records *memoryRecords
	changes *memoryChanges
	dedup   *memoryDedup
	queue   *memoryQueue

	// counting is held from a count until its retry is stored, like the lock on a failure record.
	counting sync.Mutex
}

// Postpone behaves like [Store.Postpone].
func (m *Memory) Postpone(
	ctx context.Context,
	p inbox.Postponed,
	backoff func(attempts int) time.Duration,
) (attempts int, wait time.Duration, err error) {
	held := heldBy(ctx, p.Key)
	if held != nil && (m == nil || !held.belongsTo(m.shared.origin)) {
		return held.store.public.Postpone(ctx, p, backoff)
	}
	if err := m.requireInit(); err != nil {
		return 0, 0, err
	}
	return m.retries.postpone(ctx, held, p, backoff)
}

// postpone counts a failure and schedules its retry, like [sqlRetries.postpone]. held is nil if the message
// came directly from a broker.
func (rs *memoryRetries) postpone(
	ctx context.Context,
	held *rowClaim,
	p inbox.Postponed,
	backoff func(attempts int) time.Duration,
) (attempts int, wait time.Duration, err error) {
	rs.counting.Lock()
	defer rs.counting.Unlock()

	opts := optionsOf(ctx)
	if err := rs.requireOwnRow(held, newRecord(p, opts)); err != nil { // first, because Memory cannot roll back the count
		return 0, 0, err
	}

	attempts, err = rs.countPostponed(ctx, p, opts)
	if err != nil {
		return 0, 0, err
	}

	wait = backoff(attempts)
	if wait <= 0 {
		return attempts, 0, nil
	}

	failed := newRecord(p, opts)
	failed.fail(p.Error, attempts)

	if err := rs.schedule(ctx, held, failed, wait); err != nil {
		return 0, 0, err
	}

	rs.queue.listeners.scheduled(held, failed, wait)
	return attempts, wait, nil
}

// schedule makes a failed message due after wait. A broker's message that has been processed or accepted
// meanwhile needs no retry.
func (rs *memoryRetries) schedule(ctx context.Context, held *rowClaim, failed *record, wait time.Duration) error {
	if held != nil && !held.inRetryQueue {
		rejection := outboxstore.Rejection{
			Lease:   held.lease,
			Error:   failed.lastError.String,
			Delay:   wait,
			Allowed: math.MaxInt32,
		}
		if n, err := rs.queue.of(held.key.Consumer).Reject(ctx, []outboxstore.Rejection{rejection}); n == 0 {
			return errors.Join(inbox.ErrInFlight, err)
		}
		return nil
	}

	rs.mu.Lock()
	defer rs.mu.Unlock()

	if held == nil && rs.dedup.rows[messageIdentityOf(failed.key)].isProcessedOrAccepted() {
		return nil
	}

	r, err := rs.failRetry(held, failed)
	if err != nil {
		return err
	}

	r.receipt = ""
	r.due = time.Now().Add(wait)
	return nil
}

// failRetry stores the error and attempt count of a failed delivery in the retry queue. If held is
// nil, the message came directly from a broker and is enqueued first. The caller holds the lock.
func (rs *memoryRetries) failRetry(held *rowClaim, failed *record) (*memoryRetry, error) {
	r := rs.records.retrying[messageIdentityOf(failed.key)]
	switch {
	case held == nil:
		known := rs.records.retryingOrDead(messageIdentityOf(failed.key))
		if _, err := failed.compare(known); err != nil {
			return nil, err
		}
		failed.inheritKey(known)
		r = rs.enqueue(failed)
	case r == nil || r.receipt != held.lease.Receipt:
		return nil, inbox.ErrInFlight
	default:
		r.refineKey(failed)
	}

	r.lastError = failed.lastError
	r.attempts = failed.attempts
	return r, nil
}

func (rs *memoryRetries) neverFailed(_ context.Context, held *rowClaim) (bool, error) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	r := rs.records.retrying[messageIdentityOf(held.key)]
	return r != nil && r.receipt == held.lease.Receipt && !r.lastError.Valid, nil
}

// enqueue appends a record to the retry queue. If the queue already has the message, that entry
// keeps its position and may get the new content; see inPlaceTransitions.enqueue. The caller holds the lock.
func (rs *memoryRetries) enqueue(r *record) *memoryRetry {
	id := messageIdentityOf(r.key)
	delete(rs.records.dead, id)

	known := rs.records.retrying[id]
	if known == nil {
		retry := &memoryRetry{record: *r, due: time.Now(), after: rs.queue.lastAccepted[r.key.Consumer]}
		retry.seq = rs.records.nextSeq()
		retry.message = copyMessage(r.message)
		rs.records.retrying[id] = retry
		return retry
	}

	// The producer may have corrected the message, but an operator's edit takes precedence.
	mayBeCorrected := r.origin.KeyConfirmed || !bytes.Equal(known.message.Payload, r.message.Payload)
	if mayBeCorrected && !known.origin.Edited {
		known.key = r.key
		known.topic = r.topic
		known.message = copyMessage(r.message)
		known.origin = r.origin
	}

	return known
}

// requireOwnRow returns [delivery.ErrIDTaken] if a failed delivery from a broker needs a separate row.
func (rs *memoryRetries) requireOwnRow(held *rowClaim, failed *record) error {
	if held != nil || failed.direct {
		return nil
	}
	rs.mu.Lock()
	defer rs.mu.Unlock()
	failed.attempts = max(failed.attempts, 1)
	_, err := failed.compare(rs.records.retryingOrDead(messageIdentityOf(failed.key)))
	return err
}

// readCopy returns the retrying or dead message with the key's ID, or the zero value.
func (rs *memoryRetries) readCopy(_ context.Context, key inbox.Key) (c ident.Copy, _ error) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	if known := rs.records.retryingOrDead(messageIdentityOf(key)); known != nil {
		c = known.copy()
		c.Message = c.Message.Copy()
	}
	return c, nil
}

// Bury behaves like [Store.Bury].
func (m *Memory) Bury(ctx context.Context, d inbox.Dead) error {
	opts := optionsOf(ctx)
	failed := newDeadRecord(d, opts)
	if err := errors.Join(failed.key.Validate(), m.Validate()); err != nil {
		return err
	}

	held := heldBy(ctx, failed.key)
	if held != nil && !held.belongsTo(m.shared.origin) {
		// The subscriber's store has the message's row, but Fail has counted in this store.
		buryErr := held.store.public.Bury(ctx, d)
		forgetErr := m.Forget(ctx, d.Consumer, d.MessageID)
		return errors.Join(buryErr, forgetErr)
	}

	return m.retries.bury(ctx, held, d, failed, opts)
}

// bury runs the dead hook in a transaction, and marks the message as dead after its commit. A reservation
// keeps other deliveries away from the message in between.
func (rs *memoryRetries) bury(ctx context.Context, held *rowClaim, d inbox.Dead, failed *record, opts callOptions) error {
	hook := newDeadHook(opts.DeadHook(ctx), d, failed, opts)
	reserve := rs.reserveUnhandled
	bury := rs.buryUnhandled
	if held != nil && !held.inRetryQueue {
		reserve = rs.reserveAccepted
		bury = rs.buryAccepted
	}

	var buryErr error
	err := rs.work.Do(uow.Detach(hook.limited(ctx)), func(ctx context.Context) error {
		if err := hook.checkProvisional(ctx, rs.requireFree); err != nil {
			return err
		}

		if err := reserve(ctx, held, failed); err != nil {
			return err
		}

		if err := rs.requireOwnRow(held, failed); err != nil {
			return err
		}

		if id := hook.key.MessageID; id != d.MessageID { // the row is a second copy of that message
			original := inbox.Key{Consumer: d.Consumer, MessageID: id}
			if err := original.Validate(); err != nil {
				return err
			}
			if rs.dedup.seen(ctx, original) {
				return delivery.ErrDuplicate
			}
		}

		// Marking a message as dead cannot be rolled back here, so it follows the commit. Callbacks
		// run in reverse order: this one runs after those of the hook, and before the reservation ends.
		if err := uow.AfterCommit(ctx, func() { buryErr = bury(uow.Detach(ctx), held, failed) }); err != nil {
			return err
		}

		return hook.run(ctx, rs.queue.tryBegin)
	})
	if err != nil {
		return hook.asHookError(err)
	}

	if buryErr != nil {
		return buryErr
	}

	rs.queue.listeners.buried(held, failed)
	return hook.handling.Finish(ctx)
}

// requireFree behaves like [sqlDedup.requireFree].
func (rs *memoryRetries) requireFree(ctx context.Context, key inbox.Key) error {
	if err := unlessFresh(rs.queue.tryBegin(ctx, key)); err != nil {
		return err
	}
	rs.mu.Lock()
	defer rs.mu.Unlock()
	rs.dedup.remove(rs.dedup.rowOf(key))
	return nil
}

// reserveAccepted checks that held is still the lease of a message that Accept stored, and extends
// that lease beyond the dead hook's timeout.
func (rs *memoryRetries) reserveAccepted(ctx context.Context, held *rowClaim, _ *record) error {
	if n, err := rs.queue.of(held.key.Consumer).Renew(ctx, []outboxstore.Lease{held.lease}, time.Minute); n == 0 {
		return errors.Join(inbox.ErrInFlight, err)
	}
	return nil
}

// buryAccepted marks a message that Accept stored as dead, if held is still its lease.
func (rs *memoryRetries) buryAccepted(ctx context.Context, held *rowClaim, r *record) error {
	return rs.queue.removeAccepted(ctx, held, func(e outboxstore.Envelope) {
		delete(rs.records.dead, messageIdentityOf(held.key))
		r.key = held.key
		r.message = e.Message
		r.origin = rowformat.Origin{}
		rs.records.markDead(r, e)
	})
}

// reserveUnhandled inserts an inbox row for the message, which buryUnhandled removes again. It
// returns an error if the message is processed, accepted or being handled.
func (rs *memoryRetries) reserveUnhandled(ctx context.Context, held *rowClaim, r *record) error {
	if err := unlessFresh(rs.queue.tryBegin(ctx, r.confirmedKey())); err != nil {
		return err
	}
	if held == nil {
		return nil
	}

	rs.mu.Lock()
	defer rs.mu.Unlock()

	if retry := rs.records.retrying[messageIdentityOf(held.key)]; retry == nil || retry.receipt != held.lease.Receipt {
		return inbox.ErrInFlight
	}

	return nil
}

// buryUnhandled marks a message that reserveUnhandled has reserved as dead.
func (rs *memoryRetries) buryUnhandled(_ context.Context, held *rowClaim, r *record) error {
	rs.mu.Lock()
	defer rs.mu.Unlock()

	rs.dedup.remove(rs.dedup.rowOf(r.confirmedKey()))

	if r.movedFrom != "" {
		id := messageIdentity(r.key.Consumer, r.movedFrom)
		if rs.records.retryingOrDead(id) == nil {
			return inbox.ErrInFlight
		}
		delete(rs.records.retrying, id)
		delete(rs.records.dead, id)
	}

	if held != nil || r.origin.Broker {
		retry, err := rs.failRetry(held, r)
		if err != nil {
			return err
		}
		r = &retry.record
	}

	rs.records.markDead(r, r.envelope())
	return nil
}

// replay makes a dead message pending again and reports whether it did so.
func (rs *memoryRetries) replay(ctx context.Context, d memoryDead) (requeued bool, err error) {
	id := messageIdentityOf(d.key)
	if d.origin.Broker {
		rs.mu.Lock()
		defer rs.mu.Unlock()

		row := rs.dedup.rowOf(d.confirmedKey())
		current := rs.records.dead[id]
		if row.isProcessedOrAccepted() || current == nil || current.seq != d.seq {
			return false, nil
		}

		retry := rs.enqueue(&d.record)
		retry.attempts = 0
		delete(rs.records.failures, id)
		return true, nil
	}

	e := d.row().Envelope
	e.Topic = cmp.Or(e.Topic, d.key.Consumer)
	e.DueAt = time.Now()
	e.Message.Metadata = rowformat.TextMetadata(e.Message.Metadata) // the queue accepts only text

	err = rs.work.Do(uow.Detach(ctx), func(ctx context.Context) error {
		results, err := rs.queue.appendStored(ctx, d.key.Consumer, []outboxstore.Envelope{e})
		if err != nil {
			requeued = false
			return err
		}

		requeued = results[0].Outcome == outboxstore.Enqueued
		if requeued {
			rs.forget(id)
		}
		return nil
	})
	return requeued, err
}
