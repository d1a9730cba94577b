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
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	ident "github.com/watermill-inbox/watermill-inbox/internal/delivery/identity"
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// This file moves a Memory's failed messages between states. Postpone schedules a retry, Bury marks a message as
// dead, and replay makes a dead message pending again. Each step depends on where the message came from, which the
// parameter claim shows. claim is the lease of the subscriber that has delivered the message:
//   - claim is nil: the message came directly from a broker. It has no inbox row, and a retry copies it to the retry
//     queue.
//   - claim.inRetryQueue is set: the message is such a retry. It has no inbox row either.
//   - Otherwise Accept stored the message. It has an inbox row, and stays in its own queue for a retry.
//
// claim.lease.Receipt is the lease token. A Memory cannot roll these changes back, so checks precede them. "The lock"
// is the mutex that all components share.

// memoryRetries counts the failures of a Memory, and retries, buries and replays its messages.
type memoryRetries struct {
	mu      *sync.Mutex
	work    *uow.UnitOfWork
	records *memoryRecords
	changes *memoryChanges
	dedup   *memoryDedup
	queue   *memoryQueue

	// countMu is held from the count of a failure until its retry is stored. If two deliveries of one message fail
	// together, the second then finds the retry of the first, and can be recognized as a redelivery that must not
	// count.
	countMu sync.Mutex
}

// Postpone implements [storeapi.Failures].
func (m memoryProtocol) Postpone(
	ctx context.Context,
	p delivery.Postponed,
	backoff func(attempts int) time.Duration,
	details delivery.Details,
) (attempts int, wait time.Duration, err error) {
	claim := deliveryClaim(ctx, p.Key)

	// A subscriber on another store has delivered the message. That store has its row, so it must schedule the
	// retry.
	if claim != nil && !claim.belongsTo(m.shared.storeID) {
		return claim.store.protocol.Postpone(ctx, p, backoff, details)
	}
	if err := m.requireInit(); err != nil {
		return 0, 0, err
	}
	return m.retries.postpone(ctx, claim, p, backoff, details)
}

// postpone counts a failure, and schedules a retry after the delay that backoff returns for the new count. If that
// delay is not positive, it only counts. It also sets a timer that wakes the subscribers when the retry is due.
func (rs *memoryRetries) postpone(
	ctx context.Context,
	claim *rowClaim,
	p delivery.Postponed,
	backoff func(attempts int) time.Duration,
	details delivery.Details,
) (attempts int, wait time.Duration, err error) {
	rs.countMu.Lock()
	defer rs.countMu.Unlock()

	// The ID is checked first, because a Memory cannot roll back the count.
	opts := newCallOptions(ctx, details)
	if err := rs.requireNoConflict(claim, newRecord(p, opts)); err != nil {
		return 0, 0, err
	}
	if err := rs.requireIDNotTaken(claim, newRecord(p, opts)); err != nil {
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
	failed.setFailure(p.Error, attempts)

	if err := rs.schedule(ctx, claim, failed, wait); err != nil {
		return 0, 0, err
	}

	rs.queue.listeners.afterPostpone(claim, failed, wait)
	return attempts, wait, nil
}

// schedule makes a failed message due after wait. A broker's message that has been processed or accepted
// meanwhile needs no retry.
func (rs *memoryRetries) schedule(ctx context.Context, claim *rowClaim, failed *record, wait time.Duration) error {
	if claim != nil && !claim.inRetryQueue {
		// An accepted message stays in its queue, where a rejection ends the lease and sets the new due time.
		// Allowed is so high that the queue never marks the message as dead, because the stages make that decision.
		rejection := storage.Rejection{
			Lease:   claim.lease,
			Error:   failed.lastError.String,
			Delay:   wait,
			Allowed: math.MaxInt32,
		}

		// If no row was changed, the lease is lost, and another delivery may be handling the message.
		if n, err := rs.queue.forConsumer(claim.key.Consumer).Reject(ctx, []storage.Rejection{rejection}); n == 0 {
			return errors.Join(inbox.ErrInFlight, err)
		}
		return nil
	}

	rs.mu.Lock()
	defer rs.mu.Unlock()

	if claim == nil {
		redundant, err := rs.isRedundant(failed)
		if err != nil {
			return err
		}
		if redundant {
			return nil
		}
	}

	r, err := rs.saveFailureInRetry(claim, failed)
	if err != nil {
		return err
	}

	r.leaseToken = "" // ends the lease, if the retry has one
	r.due = time.Now().Add(wait)
	return nil
}

// isRedundant behaves like [transitions.isRedundant]. The caller holds the lock.
func (rs *memoryRetries) isRedundant(r *record) (bool, error) {
	if !rs.dedup.rows[messageIdentityOf(r.key)].isProcessedOrAccepted() {
		return false, nil
	}

	var noTransaction uow.Conn
	return r.isRedundantBeside(rs.dedup.findOriginal(noTransaction, r.confirmedKey()).key)
}

// saveFailureInRetry stores the error and attempt count of a failed delivery in the message's entry in the retry queue,
// and returns that entry. If claim is nil, the message came directly from a broker and is enqueued first. That fails if
// a different stored message has its ID. Otherwise claim must still be the entry's lease, and the entry also gets the
// tenant and idempotency key that this delivery has computed. The caller holds the lock.
func (rs *memoryRetries) saveFailureInRetry(claim *rowClaim, failed *record) (*memoryRetry, error) {
	r := rs.records.retrying[messageIdentityOf(failed.key)]
	switch {
	case claim == nil:
		known := rs.records.retryingOrDead(messageIdentityOf(failed.key))
		if _, err := failed.compare(known); err != nil {
			return nil, err
		}
		if err := rs.dedup.requireNotCompensated(failed); err != nil {
			return nil, err
		}
		failed.inheritKey(known)
		r = rs.enqueue(failed)
	case r == nil || r.leaseToken != claim.lease.Receipt:
		return nil, inbox.ErrInFlight
	default:
		r.adoptKeyOf(failed)
	}

	r.lastError = failed.lastError
	r.attempts = failed.attempts
	return r, nil
}

// neverFailed reports whether the retry that claim has leased has no last error, so it was stored only to wait, for
// example behind its ordering key. The attempt count cannot show that, because a replay resets it. The result is
// false if the lease is lost.
func (rs *memoryRetries) neverFailed(_ context.Context, claim *rowClaim) (bool, error) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	r := rs.records.retrying[messageIdentityOf(claim.key)]
	return r != nil && r.leaseToken == claim.lease.Receipt && !r.lastError.Valid, nil
}

// enqueue appends a record to the retry queue, due now, and returns its entry. It deletes the message's dead
// row, which the new delivery supersedes. If the queue already has the message, that entry keeps its position,
// due time and attempts, but may get the new content. The caller holds the lock.
func (rs *memoryRetries) enqueue(r *record) *memoryRetry {
	id := messageIdentityOf(r.key)
	if dead := rs.records.dead[id]; dead != nil && r.duplicates(&dead.record) {
		delete(rs.records.dead, id)
		r.mustRun = true
	}
	if count := rs.records.failures[id]; count != nil && count.mustRun {
		r.mustRun = true
	}

	known := rs.records.retrying[id]
	if known == nil {
		retry := &memoryRetry{record: *r, due: time.Now(), lastAcceptedSeq: rs.queue.lastAccepted[r.key.Consumer]}
		retry.seq = rs.records.nextSeq()
		retry.message = copyMessage(r.message)
		rs.records.retrying[id] = retry
		return retry
	}

	known.mustRun = known.mustRun || r.mustRun

	// The entry takes the new content if the payload differs, because the producer may have corrected it. It also
	// does if the inbox stage has computed the new delivery's idempotency key, because the stored key may be only
	// an estimate. An operator's edit takes precedence over both.
	mayBeCorrected := r.origin.KeyConfirmed || !bytes.Equal(known.message.Payload, r.message.Payload)
	if mayBeCorrected && !known.origin.Edited {
		known.key = r.key
		known.topic = r.topic
		known.message = copyMessage(r.message)
		known.origin = r.origin
	}

	return known
}

// requireNoConflict returns [delivery.ErrConflict] if a different message is processed or accepted under the ID of a
// failed delivery from a broker.
func (rs *memoryRetries) requireNoConflict(claim *rowClaim, failed *record) error {
	if claim != nil {
		return nil
	}

	rs.mu.Lock()
	defer rs.mu.Unlock()
	_, err := rs.isRedundant(failed)
	return err
}

// requireIDNotTaken returns [delivery.ErrIDTaken] if a different retrying or dead message has the ID of a failed
// delivery from a broker. Storing the delivery would overwrite that message, so the stages must choose another ID
// for it. It returns [ident.ErrCompensated] if the dead hook has committed for a dead message with that ID.
// requireIDNotTaken also raises failed.attempts to at least 1.
func (rs *memoryRetries) requireIDNotTaken(claim *rowClaim, failed *record) error {
	// A stored message already has its row. One that does not come from a broker makes room for itself.
	if claim != nil || !failed.origin.Broker {
		return nil
	}
	rs.mu.Lock()
	defer rs.mu.Unlock()

	// The failure may not be counted yet, but the comparison must treat the delivery as one that has failed.
	failed.attempts = max(failed.attempts, 1)
	if _, err := failed.compare(rs.records.retryingOrDead(messageIdentityOf(failed.key))); err != nil {
		return err
	}

	return rs.dedup.requireNotCompensated(failed)
}

// readCopy returns the retrying or dead message with the key's ID, or the zero value.
//
// The stages compare a new delivery with this stored form to decide whether both are the same message.
func (rs *memoryRetries) readCopy(_ context.Context, key inbox.Key) (c ident.Copy, _ error) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	if known := rs.records.retryingOrDead(messageIdentityOf(key)); known != nil {
		c = known.asCopy()
		c.Message = c.Message.Copy()
	}
	return c, nil
}

// Bury implements [storeapi.Failures].
func (m memoryProtocol) Bury(ctx context.Context, d inbox.Dead, details delivery.Details) error {
	opts := newCallOptions(ctx, details)
	failed := newDeadRecord(d, opts)
	if err := errors.Join(failed.key.Validate(), m.Validate()); err != nil {
		return err
	}

	if opts.Lease.Receipt != "" {
		key := inbox.Key{Consumer: d.Consumer, MessageID: cmp.Or(opts.MessageID, d.MessageID)}
		release := func(ctx context.Context) error { return m.ReleaseLease(ctx, key, opts.Lease) }
		if err := m.retries.work.Do(uow.Detach(ctx), release); err != nil && !errors.Is(err, inbox.ErrLeaseLost) {
			return err
		}
	}

	claim := deliveryClaim(ctx, failed.key)
	if claim != nil && !claim.belongsTo(m.shared.storeID) {
		// The subscriber's store has the message's row, but Fail has counted in this store.
		buryErr := claim.store.protocol.Bury(ctx, d, opts.Details)
		forgetErr := m.Forget(ctx, d.Consumer, d.MessageID)
		return errors.Join(buryErr, forgetErr)
	}

	return m.retries.bury(ctx, claim, d, failed, opts)
}

// bury runs the dead hook in a new transaction, and marks the message as dead after its commit. If the hook fails,
// the message does not become dead. A reservation keeps other deliveries from processing the message in between: a
// longer lease for an accepted message, and a temporary inbox row for any other.
func (rs *memoryRetries) bury(
	ctx context.Context,
	claim *rowClaim,
	d inbox.Dead,
	failed *record,
	opts callOptions,
) error {
	hook := newDeadHook(opts.DeadHook(ctx), d, failed, opts)
	reserve := rs.reserveUnaccepted
	markDead := rs.buryUnaccepted
	if claim != nil && !claim.inRetryQueue {
		reserve = rs.reserveAccepted
		markDead = rs.buryAccepted
	}

	var buryErr error

	// Detach hides any transaction in ctx, so that the hook commits separately.
	err := rs.work.Do(uow.Detach(hook.withPoolLimit(ctx)), func(ctx context.Context) error {
		// If the message failed before its idempotency key was confirmed, it may be a duplicate of a processed
		// message. This check then suppresses the hook, which would undo that message's work.
		if err := hook.suppressIfDuplicate(ctx, rs.requireUnusedKey); err != nil {
			return err
		}

		if err := reserve(ctx, claim, failed); err != nil {
			return err
		}
		if err := rs.requireRoomForDeath(claim, failed); err != nil {
			return err
		}

		if err := rs.requireIDNotTaken(claim, failed); err != nil {
			return err
		}

		// hook.key deduplicates the hook, and d.MessageID names the dead row. If the two IDs differ, the row is a
		// second copy of the message with the hook's ID. If that original is processed or accepted, the copy is a
		// duplicate, and must not become dead.
		if id := hook.key.MessageID; id != d.MessageID {
			if err := rs.requireUnprocessed(failed.underID(id)); err != nil {
				return err
			}
		}

		// Marking a message as dead cannot be rolled back here, so it follows the commit. Callbacks
		// run in reverse order: this one runs after those of the hook, and before the reservation ends.
		if err := uow.AfterCommit(ctx, func() { buryErr = markDead(uow.Detach(ctx), claim, failed) }); err != nil {
			return err
		}

		begin := func(ctx context.Context, key inbox.Key) (inbox.Outcome, error) {
			return rs.queue.tryBegin(ctx, key, delivery.BeginOptions{})
		}
		return hook.runOnce(ctx, begin)
	})
	if err != nil {
		return hook.asHookError(err)
	}

	if buryErr != nil {
		return buryErr
	}

	rs.queue.listeners.afterBury(claim, failed)

	// Run what the hook has deferred until the message is dead, such as the erasure of that message.
	return hook.handling.RunDeferred(ctx)
}

// requireUnprocessed returns [delivery.ErrDuplicate] if r is processed or accepted, and [delivery.ErrConflict] if a
// different message is, under its ID.
func (rs *memoryRetries) requireUnprocessed(r *record) error {
	if err := r.confirmedKey().Validate(); err != nil {
		return err
	}

	rs.mu.Lock()
	defer rs.mu.Unlock()

	var noTransaction uow.Conn
	original := rs.dedup.findOriginal(noTransaction, r.confirmedKey())
	switch {
	case original == nil:
		return nil
	case r.duplicatesInboxRow(original.key):
		return delivery.ErrDuplicate
	}
	return delivery.ErrConflict
}

// requireRoomForDeath makes the checks of [sqlRetries.requireConflictUnerased] and [storedRows.makeRoomForDeath].
func (rs *memoryRetries) requireRoomForDeath(claim *rowClaim, r *record) error {
	rs.mu.Lock()
	defer rs.mu.Unlock()

	if rs.dedup.isErased(messageIdentity(r.key.Consumer, r.conflictsWith)) {
		return delivery.ErrDuplicate
	}

	// A delivery from a broker gets a separate row instead, and an accepted message already has its place.
	fromBroker := claim == nil && r.origin.Broker
	isAccepted := claim != nil && !claim.inRetryQueue
	if fromBroker || isAccepted {
		return nil
	}

	dead := rs.records.dead[messageIdentityOf(r.key)]
	hook := rs.dedup.rows[messageIdentity(rowformat.DeadHookConsumer(r.key.Consumer), r.key.MessageID)]
	if dead != nil && hook != nil && !r.duplicates(&dead.record) {
		return delivery.ErrConflict
	}

	return nil
}

// isErased reports whether the message with the identity id is erased. The caller holds the lock.
func (d *memoryDedup) isErased(id identity) bool {
	row := d.rows[id]
	return row != nil && row.accepted != nil && row.accepted.erased
}

// requireUnusedKey returns [delivery.ErrDuplicate] if the key is processed or accepted, and [inbox.ErrInFlight] if
// another delivery is still handling it. To find out, it inserts the key's inbox row, which waits for a concurrent
// transaction, and then deletes that row again.
func (rs *memoryRetries) requireUnusedKey(ctx context.Context, key inbox.Key) error {
	if err := requireFresh(rs.queue.tryBegin(ctx, key, delivery.BeginOptions{})); err != nil {
		return err
	}
	rs.mu.Lock()
	defer rs.mu.Unlock()
	rs.dedup.remove(rs.dedup.rowOf(key))
	return nil
}

// reserveAccepted checks that claim is still the lease of a message that Accept stored, and extends
// that lease beyond the dead hook's timeout. It returns [inbox.ErrInFlight] if the lease is lost.
func (rs *memoryRetries) reserveAccepted(ctx context.Context, claim *rowClaim, _ *record) error {
	const leaseForHook = time.Minute
	renewed, err := rs.queue.forConsumer(claim.key.Consumer).Renew(ctx, []outboxstore.Lease{claim.lease}, leaseForHook)
	if renewed == 0 {
		return errors.Join(inbox.ErrInFlight, err)
	}
	return nil
}

// buryAccepted marks a message that Accept stored as dead, if claim is still its lease. The message leaves its queue
// and loses its inbox row, which frees its ID and idempotency key. r is overwritten with the accepted key and
// content, so that a replay repeats the message as it was accepted.
func (rs *memoryRetries) buryAccepted(ctx context.Context, claim *rowClaim, r *record) error {
	return rs.queue.removeAccepted(ctx, claim, func(e outboxstore.Envelope) {
		r.key = claim.key
		r.message = copyMessage(e.Message)
		rowformat.Decode(r.key.Consumer, r.message) // a replayed "reused-" row has a header
		r.origin = rowformat.Origin{}               // the zero origin makes replay accept the message again

		// markDead would reuse the row number of the message's earlier death. Deleting that row gives r a new number.
		id := messageIdentityOf(r.key)
		if dead := rs.records.dead[id]; dead != nil && r.duplicates(&dead.record) {
			delete(rs.records.dead, id)
		}

		rs.records.markDead(r, e)
	})
}

// reserveUnaccepted reserves a message that has no inbox row: one from a broker or from the retry queue. It inserts
// that row, so that no other delivery can process the message while the dead hook runs, and buryUnaccepted removes it
// again. It returns an error if the message is processed, accepted or being handled, or if claim has lost its lease.
func (rs *memoryRetries) reserveUnaccepted(ctx context.Context, claim *rowClaim, r *record) error {
	err := requireFresh(rs.queue.tryBegin(ctx, r.confirmedKey(), delivery.BeginOptions{}))
	if errors.Is(err, delivery.ErrDuplicate) { // the original can also be a different message
		return cmp.Or(rs.requireUnprocessed(r), inbox.ErrInFlight)
	}
	if err != nil {
		return err
	}
	if claim == nil {
		return nil
	}

	rs.mu.Lock()
	defer rs.mu.Unlock()

	retry := rs.records.retrying[messageIdentityOf(claim.key)]
	leaseLost := retry == nil || retry.leaseToken != claim.lease.Receipt
	if leaseLost {
		return inbox.ErrInFlight
	}

	return nil
}

// buryUnaccepted marks a message that reserveUnaccepted has reserved as dead. It deletes the reserving inbox row,
// because a dead message must not make a later delivery a duplicate.
func (rs *memoryRetries) buryUnaccepted(_ context.Context, claim *rowClaim, r *record) error {
	rs.mu.Lock()
	defer rs.mu.Unlock()

	rs.dedup.remove(rs.dedup.rowOf(r.confirmedKey()))

	// An erasure can have taken effect since the first check.
	if rs.dedup.isErased(messageIdentity(r.key.Consumer, r.conflictsWith)) {
		return delivery.ErrDuplicate
	}

	// movedFrom is another ID under which the message is stored, and the new dead row replaces that row. If that row
	// is gone, it may have been erased, and its content must not be stored again.
	if r.movedFrom != "" {
		id := messageIdentity(r.key.Consumer, r.movedFrom)
		former := rs.records.retryingOrDead(id)
		if !r.canReplace(former) {
			return inbox.ErrInFlight
		}

		if former.state == storedDead {
			delete(rs.records.dead, id)
		}
		delete(rs.records.retrying, id)
	}

	// A broker's message passes through the retry queue, so that it is merged with any entry that it already has
	// there. Only a message that the application has passed to Bury itself skips this step.
	if claim != nil || r.origin.Broker {
		retry, err := rs.saveFailureInRetry(claim, r)
		if err != nil {
			return err
		}
		r = &retry.record
	}

	rs.records.markDead(r, r.envelope())
	return nil
}

// replay makes a dead message pending again, resets its failure count, and reports whether it did so. The message
// stays dead if it is a duplicate. A broker's message goes to the retry queue, where it
// is deduplicated on delivery. Any other message is accepted again.
func (rs *memoryRetries) replay(ctx context.Context, d memoryDead) (requeued bool, err error) {
	rs.moveIfIDTaken(&d)

	id := messageIdentityOf(d.key)
	if d.origin.Broker {
		rs.mu.Lock()
		defer rs.mu.Unlock()

		// d is a copy that was read before the lock was taken. The message may since have been replayed, discarded or
		// marked as dead again.
		row := rs.dedup.rowOf(d.confirmedKey())
		current := rs.records.dead[id]
		changedSinceRead := current == nil || current.seq != d.seq
		isDuplicate := row.isProcessedOrAccepted() && !d.awaitsFinalKey
		if isDuplicate || changedSinceRead {
			return false, nil
		}

		delete(rs.records.dead, id)
		d.awaitsFinalKey = false // applies only to this replay
		retry := rs.enqueue(&d.record)
		retry.attempts = 0
		delete(rs.records.failures, id)
		return true, nil
	}

	e := d.row().Envelope
	e.Topic = cmp.Or(e.Topic, d.key.Consumer) // the queue is an outbox, which requires a topic
	e.DueAt = time.Now()
	e.Message.Metadata = rowformat.TextMetadata(e.Message.Metadata) // the queue accepts only text

	// The handler of a "reused-" row sees the original UUID, which the subscriber reads from the header.
	if rowformat.IsReused(d.key.MessageID) {
		e.Message.Metadata = rowformat.EncodeMap(d.key.Consumer, d.key.MessageID, d.message, d.origin)
	}

	err = rs.work.Do(uow.Detach(ctx), func(ctx context.Context) error {
		result, err := rs.queue.appendReplayed(ctx, d.key, e)
		if err != nil {
			return err
		}
		if result.Outcome != outboxstore.Enqueued { // another message has the ID or idempotency key
			return nil
		}

		// The transaction can still roll back, for example if ctx is canceled, and the message must then stay dead.
		// Callbacks run in reverse order, so the count is deleted before a subscriber can claim the message.
		return uow.AfterCommit(ctx, func() {
			rs.deleteFailureCount(id)
			rs.markReplayed(d)
			requeued = true
		})
	})
	return requeued, err
}

// markReplayed records that an accepted message has been dead, and deletes its dead row d.
func (rs *memoryRetries) markReplayed(d memoryDead) {
	rs.mu.Lock()
	defer rs.mu.Unlock()

	if row := rs.dedup.rowOf(d.key); row != nil && row.isAccepted() {
		row.accepted.replayed = true
	}

	id := messageIdentityOf(d.key)
	if current := rs.records.dead[id]; current != nil && current.seq == d.seq {
		delete(rs.records.dead, id)
	}
}

// moveIfIDTaken behaves like [transitions.moveIfIDTaken]. d is a copy of a dead row, which an operator may have edited.
// It moves with that row, and keeps its content.
func (rs *memoryRetries) moveIfIDTaken(d *memoryDead) {
	rs.mu.Lock()
	defer rs.mu.Unlock()

	id := messageIdentityOf(d.key)
	dead := rs.records.dead[id]
	if dead == nil || dead.seq != d.seq {
		return
	}

	var noTransaction uow.Conn
	var taken bool
	onlyID := inbox.Key{Consumer: dead.key.Consumer, MessageID: dead.key.MessageID}
	if original := rs.dedup.findOriginal(noTransaction, onlyID); original != nil {
		if dead.differsOnlyByEstimate(original.key) {
			d.awaitsFinalKey = rs.records.retrying[id] == nil // the replay must not replace another retry
			return
		}
		taken = !dead.duplicatesInboxRow(original.key)
	} else if retry := rs.records.retrying[id]; retry != nil {
		taken = !dead.duplicates(&retry.record)
	}
	if !taken {
		return
	}

	content := d.message
	*d = *rs.records.moveDeadToReusedID(id)
	d.message = content
}
