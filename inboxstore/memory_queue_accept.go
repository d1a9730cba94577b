package inboxstore

import (
	"cmp"
	"context"
	"slices"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/backend"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	ident "github.com/watermill-inbox/watermill-inbox/internal/delivery/identity"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/lostcontext"
	"github.com/watermill-inbox/watermill-inbox/internal/knownid"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// This file implements Accept for a Memory. Each new message gets an inbox row, which makes later messages with its
// ID or idempotency key duplicates, and an entry in its consumer's queue, from which a Subscriber delivers it. Both
// commit or roll back with the caller's transaction.

// Accept behaves like [Store.Accept].
func (m *Memory) Accept(ctx context.Context, envelopes ...Envelope) ([]Result, error) {
	if err := m.Validate(); err != nil {
		return nil, err
	}
	if err := rejectOwnMessages(ctx, envelopes); err != nil {
		return nil, err
	}

	results, err := m.accept(ctx, envelopes)
	if err != nil {
		return nil, err
	}

	return results, rejectConflicts(ctx, envelopes, results)
}

// accept implements [Memory.Accept], but reports conflicts only in its results.
func (m *Memory) accept(ctx context.Context, envelopes []Envelope) ([]Result, error) {
	// Accept writes in the transaction of ctx, and fails here if there is none.
	if _, err := m.work.Conn(ctx); err != nil {
		lostcontext.RejectIfLost(ctx, m.work, err)
		return nil, err
	}
	return accept(ctx, &m.queue, envelopes)
}

// AcceptOwn behaves like [Store.AcceptOwn].
func (m *Memory) AcceptOwn(ctx context.Context, envelopes ...Envelope) (results []Result, err error) {
	if err := m.Validate(); err != nil {
		return nil, err
	}
	if err := rejectOwnMessages(ctx, envelopes); err != nil {
		return nil, err
	}

	// Detach hides any transaction in ctx, so that the messages commit regardless of its outcome.
	err = m.work.Do(uow.Detach(ctx), func(ctx context.Context) error {
		results, err = m.accept(ctx, envelopes)
		return err
	})
	if err != nil {
		return nil, err
	}

	return results, rejectConflicts(ctx, envelopes, results)
}

// validateEnvelopes checks envelopes without storing them, so that Accept can reject a call before it writes any.
func (q *memoryQueue) validateEnvelopes(envelopes []outboxstore.Envelope) error {
	return q.forConsumer(validationQueue).CheckEnvelopes(envelopes...)
}

// A memorySlot is one envelope of a call of Accept.
type memorySlot struct {
	envelope outboxstore.Envelope // with its inherited tenant
	key      inbox.Key            // of its inbox row
	compared inbox.Key            // key without an inherited tenant
	repeatOf *memorySlot          // the earlier slot of the call with its ID or idempotency key, or nil
	row      *memoryRow           // the inbox row that it has inserted, or nil
	result   outboxstore.Result
}

// appendStored inserts an inbox row for each new message, and appends it to the consumer's queue, in the transaction
// of ctx. It returns one result per envelope, in the order of envelopes. A duplicate or a conflict changes nothing.
func (q *memoryQueue) appendStored(
	ctx context.Context,
	consumer string,
	envelopes []outboxstore.Envelope,
) ([]outboxstore.Result, error) {
	slots, distinct := newMemorySlots(ctx, consumer, envelopes)

	// An inserted row stays locked until the commit, so all calls insert in the same order, or two of them could deadlock.
	slices.SortFunc(distinct, func(a, b *memorySlot) int { return compareKeys(a.key, b.key) })
	for _, slot := range distinct {
		// If the ID's dead hook is still running, the message is stored, and its delivery is skipped instead.
		if dead := q.compensatedByID(slot.key); dead != nil {
			slot.result = compensatedResult(ctx, dead, slot.envelope, compareWithCompensated(dead, slot.compared))
			continue
		}

		if err := q.insertOrCompare(ctx, slot); err != nil {
			return nil, err
		}
	}

	if err := q.appendFresh(ctx, consumer, slots); err != nil {
		return nil, err
	}

	results := make([]outboxstore.Result, len(slots))
	for i, slot := range slots {
		if slot.row != nil {
			if err := q.takeIDFromDead(ctx, slot); err != nil {
				return nil, err
			}
		}
		if slot.repeatOf != nil {
			slot.result = q.repeatResult(slot)
		}
		results[i] = slot.result
	}

	return results, nil
}

// appendReplayed is like appendStored for a dead message that an operator replays. key is that of the dead letter,
// whose digest an edit has not changed.
func (q *memoryQueue) appendReplayed(ctx context.Context, key inbox.Key, e outboxstore.Envelope) (outboxstore.Result, error) {
	slot := &memorySlot{envelope: e, key: key, compared: key}
	if err := q.insertOrCompare(ctx, slot); err != nil {
		return outboxstore.Result{}, err
	}
	if slot.row == nil {
		return slot.result, nil
	}

	if err := q.appendFresh(ctx, key.Consumer, []*memorySlot{slot}); err != nil {
		return outboxstore.Result{}, err
	}

	q.mu.Lock()
	defer q.mu.Unlock()

	slot.row.accepted.mustRun = true
	return slot.result, nil
}

// newMemorySlots returns a slot for each envelope, and separately those that repeat no earlier envelope.
func newMemorySlots(ctx context.Context, consumer string, envelopes []outboxstore.Envelope) (slots, distinct []*memorySlot) {
	seen := map[identity]*memorySlot{}
	for _, e := range envelopes {
		slot := &memorySlot{envelope: withInheritedTenant(ctx, e), compared: comparedKey(consumer, e)}
		slot.key = slot.compared
		slot.key.Tenant = slot.envelope.Tenant
		slots = append(slots, slot)

		// The idempotency key comes last, and so takes precedence.
		for _, id := range identities(slot.key) {
			if first := seen[id]; first != nil {
				slot.repeatOf = first
			}
		}
		if slot.repeatOf != nil {
			continue
		}

		distinct = append(distinct, slot)
		for _, id := range identities(slot.key) {
			seen[id] = slot
		}
	}

	return slots, distinct
}

// compensatedByID returns the compensated message with the ID of key, or nil. It also returns nil if key has an inbox
// row, because a later message with its ID or idempotency key is then accepted or processed.
func (q *memoryQueue) compensatedByID(key inbox.Key) *ident.Compensated {
	q.mu.Lock()
	defer q.mu.Unlock()

	if q.dedup.rowOf(key).isProcessedOrAccepted() {
		return nil
	}

	var noClaim *rowClaim
	return q.dedup.compensated(inbox.Key{Consumer: key.Consumer, MessageID: key.MessageID}, noClaim)
}

// insertOrCompare inserts the inbox row of a new message, and sets slot.row. For a known ID or idempotency key, it sets
// slot.result instead.
func (q *memoryQueue) insertOrCompare(ctx context.Context, slot *memorySlot) error {
	conn, err := q.work.Conn(ctx)
	if err != nil {
		return err
	}

	row := q.substituteRowOfRetry(slot.key)
	if row == nil {
		var outcome inbox.Outcome
		row, outcome, err = q.dedup.insertOrWait(ctx, conn, slot.key)
		if err != nil {
			return err
		}
		if outcome == inbox.Fresh {
			slot.row = row
			return nil
		}
	}

	q.mu.Lock()
	defer q.mu.Unlock()

	// A row with the idempotency key takes precedence over one with the ID.
	original := cmp.Or(q.dedup.findOriginal(conn, slot.key), row)
	slot.result = knownResult(original, slot.compared)
	return nil
}

// substituteRowOfRetry lets Accept compare a message with one in the retry queue. Such a message has no
// inbox row, so substituteRowOfRetry returns a substitute row that is not stored. It returns nil if the message
// is not in the retry queue or does have an inbox row.
func (q *memoryQueue) substituteRowOfRetry(key inbox.Key) *memoryRow {
	q.mu.Lock()
	defer q.mu.Unlock()
	r := q.records.retrying[messageIdentityOf(key)]
	if r == nil || q.dedup.rowOf(key) != nil {
		return nil
	}
	return &memoryRow{key: r.key, accepted: &memoryAccepted{envelope: r.envelope(), seq: r.seq}}
}

// appendFresh appends the envelopes of the slots that have inserted a row to the consumer's queue, and sets their
// results. slots is in the caller's order, in which messages with one ordering key must run.
func (q *memoryQueue) appendFresh(ctx context.Context, consumer string, slots []*memorySlot) error {
	var fresh []*memorySlot
	var envelopes []outboxstore.Envelope
	for _, slot := range slots {
		if slot.row != nil {
			fresh = append(fresh, slot)
			envelopes = append(envelopes, slot.envelope)
		}
	}

	// The envelopes already have their final tenants. Without WithoutTenant, a message that has none would inherit
	// that of the calling handler's message, which is wrong if the handler replays an unrelated dead message.
	stored, err := q.forConsumer(consumer).Insert(delivery.WithoutTenant(ctx), envelopes)
	if err != nil {
		return err
	}

	q.mu.Lock()
	defer q.mu.Unlock()

	for n, slot := range fresh {
		slot.result = stored[n]
		slot.row.accepted = &memoryAccepted{envelope: copyEnvelope(slot.envelope), seq: stored[n].Seq}

		// A message that later enters the retry queue saves this row number as its lastAcceptedSeq. It then waits for
		// the accepted messages up to that number that have its ordering key.
		q.lastAccepted[consumer] = max(q.lastAccepted[consumer], stored[n].Seq)
	}

	return nil
}

// takeIDFromDead handles the dead letter, if any, that has the ID of the new message in slot. A duplicate runs in its
// place. For a different message, the dead letter moves to its "reused-" ID when the transaction of ctx commits.
func (q *memoryQueue) takeIDFromDead(ctx context.Context, slot *memorySlot) error {
	id := messageIdentityOf(slot.key)

	q.mu.Lock()
	verdict := knownid.Unrelated
	if dead := q.records.dead[id]; dead != nil {
		verdict = knownid.Judge(knownid.Earlier{Key: dead.key, Dead: true}, slot.compared)
	}
	slot.row.accepted.mustRun = verdict == knownid.Duplicate
	q.mu.Unlock()

	if verdict != knownid.BesideDead {
		return nil
	}

	// Callbacks run in reverse order, so the dead letter moves before a subscriber can claim the new message.
	return uow.AfterCommit(ctx, func() {
		q.mu.Lock()
		defer q.mu.Unlock()

		if q.records.dead[id] != nil { // an operator may have discarded it
			q.records.moveDeadToReusedID(id)
		}
	})
}

// repeatResult returns the result of a slot that has the ID or idempotency key of an earlier slot.
func (q *memoryQueue) repeatResult(slot *memorySlot) outboxstore.Result {
	first := slot.repeatOf
	if first.row == nil {
		return withMatch(first.result, backend.Of(first.result).Repeat(slot.compared))
	}

	q.mu.Lock()
	defer q.mu.Unlock()
	return knownResult(first.row, slot.compared)
}

// compareKeys defines the order in which inbox rows are inserted, and thus locked. A message
// with an idempotency key is sorted by that key, because its duplicates can have different IDs.
func compareKeys(a, b inbox.Key) int {
	return compareInsertOrder(identities(a), identities(b))
}

// knownResult returns the Accept result for the message later, which has the ID or idempotency key of row. The caller
// holds the lock.
func knownResult(row *memoryRow, later inbox.Key) outboxstore.Result {
	earlier := knownid.Earlier{Key: row.key}
	result := duplicateWithoutContent(row.key)

	// A message that came from a broker has no content to return, and neither has one that was erased or purged.
	if accepted := row.accepted; accepted != nil {
		earlier.Canceled = accepted.canceled
		earlier.Erased = accepted.erased
		if !accepted.erased && !accepted.stripped {
			result.Envelope = copyEnvelope(accepted.envelope)
			result.Seq = accepted.seq
		}
	}

	return withMatch(result, knownid.Compare(earlier, later))
}

// copyEnvelope returns e with a separate message, so that the application and the store cannot change each other's data.
func copyEnvelope(e outboxstore.Envelope) outboxstore.Envelope {
	e.Message = copyMessage(e.Message)
	return e
}

// copyMessage returns a copy that shares neither metadata nor payload with msg.
func copyMessage(msg *message.Message) *message.Message {
	msg = msg.Copy()
	msg.Payload = slices.Clone(msg.Payload)
	return msg
}
