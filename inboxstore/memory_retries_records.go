package inboxstore

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	ident "github.com/watermill-inbox/watermill-inbox/internal/delivery/identity"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// This file holds a Memory's retrying and dead messages and its failure counts, all by consumer and message ID.
// "The lock" is the mutex that all components of a Memory share.

// memoryRecords is the state of [memoryRetries]. It is a separate type because memoryDedup and
// memoryQueue, which memoryRetries uses, also need it.
type memoryRecords struct {
	// retrying is the retry queue. It holds messages from brokers that have failed, were replayed,
	// or wait for an earlier message with the same ordering key.
	retrying map[identity]*memoryRetry
	// dead holds the dead messages. A redelivery is handled again, unless the dead hook has
	// committed.
	dead map[identity]*memoryDead
	// failures holds the failure count of each message.
	failures map[identity]*memoryFailure
	lastSeq  int64 // the last row number assigned to a retry, dead message or saved original
}

// memoryFailure is the failure count of a message.
type memoryFailure struct {
	Failing
	mustRun bool // one of the failures was the handler's
}

// memoryRetry is a broker's message in a retry queue of a Memory.
type memoryRetry struct {
	record

	// lastAcceptedSeq is the row number of the last message that had been accepted when this retry was stored. The two
	// queues number their rows separately, so this field orders the retry among accepted messages with its ordering
	// key.
	lastAcceptedSeq int64

	// claims counts how often a subscriber has leased the retry, whether or not the delivery failed. Each claim reports
	// it as its Attempt.
	claims       int
	leaseToken   string // empty unless leased
	startedToken string // equals leaseToken once the delivery has started; Cancel and Reschedule are then too late

	// due is when the retry can be claimed, and leaseUntil is when its lease expires.
	due, leaseUntil time.Time
}

// memoryDead is a dead message.
type memoryDead struct {
	record
	envelopeFields outboxstore.Envelope // without the message
	diedAt         time.Time
}

// row returns the dead message as operators see it, with a separate copy of its content.
func (d *memoryDead) row() DeadRow {
	e := d.envelopeFields
	e.Message = d.envelope().Message
	return DeadRow{
		Seq:       d.seq,
		Consumer:  d.key.Consumer,
		Envelope:  e,
		Attempts:  d.attempts,
		LastError: d.lastError.String,
		DiedAt:    d.diedAt,
	}
}

// envelope returns a copy of the record's message, with the message ID as its UUID.
func (r *record) envelope() outboxstore.Envelope {
	msg := copyMessage(r.message)
	msg.UUID = r.key.MessageID
	return outboxstore.Envelope{
		Topic:          r.topic,
		Message:        msg,
		Tenant:         r.key.Tenant,
		IdempotencyKey: r.key.IdempotencyKey,
		OrderingKey:    r.orderingKey,
		ContentType:    r.contentType,
		Source:         r.source,
		OccurredAt:     r.occurredAt,
	}
}

// nextSeq returns an unused row number. The caller holds the lock.
func (t *memoryRecords) nextSeq() int64 {
	t.lastSeq++
	return t.lastSeq
}

// retriesOf returns a consumer's retry queue, sorted by row number. The caller holds the lock.
func (t *memoryRecords) retriesOf(consumer string) (queue []*memoryRetry) {
	for id, r := range t.retrying {
		if id.consumer == consumer {
			queue = append(queue, r)
		}
	}
	slices.SortFunc(queue, func(a, b *memoryRetry) int { return cmp.Compare(a.seq, b.seq) })
	return queue
}

// retryingOrDead returns a copy of the record with the given identity that is in the retry queue or dead, or
// nil. The caller holds the lock.
//
// The result's state and due time are filled in, for the comparison with a new delivery that has the same ID.
func (t *memoryRecords) retryingOrDead(id identity) *record {
	if retry := t.retrying[id]; retry != nil {
		known := retry.record
		known.dueAt = retry.due
		if retry.leaseToken != "" {
			known.state = storedLeased
		}
		return &known
	}

	if dead := t.dead[id]; dead != nil {
		known := dead.record
		known.state = storedDead
		return &known
	}

	return nil
}

// copiesOfID returns the retrying and dead rows that hold the given message under an ID of the form "ID#DIGEST". A
// delivery gets such a row if sharing the row of its ID could lose a message. Reschedule and Erase must reach these
// rows too. An empty consumer matches all. The caller holds the lock.
func (t *memoryRecords) copiesOfID(consumer, messageID string) (found []identity) {
	// All IDs of the form "ID#DIGEST" for this message sort between from and to.
	from, to := ident.CopyRange(messageID)
	stored := slices.AppendSeq(slices.Collect(maps.Keys(t.retrying)), maps.Keys(t.dead))

	for _, id := range stored {
		// An application's own ID can have that form too, so the row's origin must confirm that it belongs to the
		// message.
		ofConsumer := consumer == "" || id.consumer == consumer
		inRange := from <= id.value && id.value < to
		if ofConsumer && inRange && ident.MessageIDOfRow(id.value, t.retryingOrDead(id).origin) == messageID {
			found = append(found, id)
		}
	}
	return found
}

// clearBacklogKey removes a retry's ordering key if the library has generated it for a paused backlog. The messages
// that arrive during a pause are stored under such a key, so that they later run in their original order. One that
// fails or is rescheduled would hold back all the others, so it loses the key. The caller holds the lock.
func (t *memoryRecords) clearBacklogKey(id identity) {
	if r := t.retrying[id]; r != nil && strings.HasPrefix(r.orderingKey, rowformat.BacklogKeyPrefix) {
		r.orderingKey = ""
	}
}

// markDead stores r as a dead message, and deletes its failure count and its retry. e supplies the envelope fields
// that operators see. A message that is already dead keeps its row number, and a different one moves to its "reused-"
// ID. The caller holds the lock.
func (t *memoryRecords) markDead(r *record, e outboxstore.Envelope) {
	id := messageIdentityOf(r.key)
	dead := &memoryDead{record: *r, envelopeFields: e, diedAt: time.Now()}
	dead.mustRun = true

	if known := t.dead[id]; known != nil && !r.duplicates(&known.record) {
		t.moveDeadToReusedID(id)
	}
	if known := t.dead[id]; known != nil {
		dead.seq = known.seq
	} else {
		dead.seq = t.nextSeq()
	}

	dead.message = copyMessage(r.message)
	dead.envelopeFields.Message = nil       // the record holds the only copy
	dead.envelopeFields.DueAt = time.Time{} // a dead message is never due

	// Invalid makes a retry run only the dead hook, and not the handler. The hook is done now, so a replay must not
	// inherit that restriction.
	dead.origin.Invalid = ""

	// The dead row has the last error and the number of attempts, and replaces the retry.
	t.dead[id] = dead
	delete(t.failures, id)
	t.deleteRetry(r)
}

// deleteRetry deletes the retry of r. That of a different message stays. The caller holds the lock.
func (t *memoryRecords) deleteRetry(r *record) {
	id := messageIdentityOf(r.key)
	if retry := t.retrying[id]; retry != nil && r.duplicates(&retry.record) {
		delete(t.retrying, id)
	}
}

// moveDeadToReusedID gives the dead message with the identity id its "reused-" ID, and returns it. It replaces a dead
// row with that ID, which holds the same message. The caller holds the lock.
func (t *memoryRecords) moveDeadToReusedID(id identity) *memoryDead {
	dead := t.dead[id]
	delete(t.dead, id)

	dead.record = *dead.asReusedRow()
	dead.envelopeFields.IdempotencyKey = dead.key.IdempotencyKey
	t.dead[messageIdentityOf(dead.key)] = dead

	return dead
}
