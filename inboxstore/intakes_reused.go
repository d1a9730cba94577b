package inboxstore

import (
	"bytes"
	"context"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/base/rowformat"
	ident "github.com/watermill-inbox/watermill-inbox/internal/consume/identity"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// An intake is a consumer that receives messages from a broker, and stores them for a throttled consumer, the
// target. When the target's message becomes dead, the intake's inbox row is deleted. A different payload with the
// same ID then passes the intake, and its append replaces, or supersedes, the dead row. The first payload would be
// lost unnoticed.
//
// This file reports that case to the router, which logs message_id_reused. Unless that event is accepted, it also keeps the first
// payload, as a dead letter whose ID begins with "reused-".

// appendSuperseding appends msg to the target's queue. encoded is its envelope, whose metadata names the intake. known
// is the target's unprocessed row for the same message ID, or nil.
//
// If msg supersedes known, it reports the reuse. Unless the reuse is accepted, it first moves known to a "reused-" ID, so that the
// append does not overwrite it. keptKnown reports whether known still has that ID when the function returns.
func (q intakeQueue) appendSuperseding(
	ctx context.Context,
	encoded outboxstore.Envelope,
	msg *message.Message,
	known *record,
) (results []outboxstore.Result, keptKnown bool, err error) {
	supersedes, err := q.supersedes(ctx, envelopeKey(q.opts.Target, encoded), msg, known)
	if err != nil {
		return nil, false, wrap("accept", err)
	}

	// A cause is not a failure. It means that known must become a "reused-" dead letter, and is the error to store with it.
	var cause error
	if supersedes && q.opts.Reuse != nil {
		cause = q.opts.Reuse.ReportReusedID(q.opts.Intake.Key())
	}

	var beforeMove *record // nil unless the row of known has moved
	if cause != nil {
		err := writeInSavepoint(ctx, q.db, func(ctx context.Context, escape escapeFunc) (err error) {
			beforeMove, err = q.moveToReusedID(ctx, known, cause, escape)
			return err
		})
		if err != nil {
			return nil, false, wrap("store the superseded message", err)
		}
	}

	results, err = q.sqlQueue.appendStored(ctx, q.opts.Target, []outboxstore.Envelope{encoded})
	if err != nil {
		return nil, false, err
	}

	// A message that is skipped because of its idempotency key supersedes nothing, so the dead row gets its ID back.
	if beforeMove != nil && results[0].Outcome != outboxstore.Enqueued {
		err := writeInSavepoint(ctx, q.db, func(ctx context.Context, escape escapeFunc) error {
			return q.intakes.relabel(ctx, beforeMove, escape)
		})
		return results, false, wrap("accept", err)
	}
	return results, beforeMove != nil, nil
}

// supersedes reports whether known is dead, and msg is a different message that takes its place. key is the key of msg
// in the target. known may be nil.
func (q intakeQueue) supersedes(ctx context.Context, key inbox.Key, msg *message.Message, known *record) (bool, error) {
	if known == nil || known.state != storedDead {
		return false, nil
	}

	from := known.origin.Intake
	if q.namesSameIntakeRow(from) {
		return q.differsInIntake(msg, known), nil
	}
	if from != nil && !q.isSameIntake(from) { // checkCollision has found that the content is the same
		return false, nil
	}

	// The messages share their ID only in the target, for example because known was stored with Accept. They are
	// therefore compared as the target receives them. The lookup of known has not read its idempotency key.
	dead, err := q.intakes.lockUnleased(ctx, known.seq)
	if err != nil {
		return false, err
	}
	if dead == nil { // an operator has replayed or discarded it since the lookup
		return false, nil
	}

	if key.IdempotencyKey != "" && dead.key.IdempotencyKey != "" {
		return key.IdempotencyKey != dead.key.IdempotencyKey || key.Tenant != dead.key.Tenant, nil
	}

	// A message that has not passed an intake is stored as it was delivered, but this intake may change the payload.
	deliveredAgain := from == nil && bytes.Equal(q.opts.Intake.Digest, rowformat.PayloadDigest(known.message.Payload))
	return !deliveredAgain && !bytes.Equal(msg.Payload, known.message.Payload), nil
}

// differsInIntake reports whether msg and known, which have the same ID in the same intake, are different messages.
func (q intakeQueue) differsInIntake(msg *message.Message, known *record) bool {
	incoming := &q.opts.Intake
	dead := known.origin.Intake

	// If both messages have idempotency keys, the keys decide whether they differ. Otherwise the payloads decide.
	if incoming.IdempotencyKey != "" && dead.IdempotencyKey != "" {
		return incoming.IdempotencyKey != dead.IdempotencyKey || incoming.Tenant != dead.Tenant
	}

	// The digest is that of the broker's payload. A requeue from the dead-letter topic has the stored payload instead,
	// which the intake's middlewares or its function may have changed. The digests then differ, although the message is
	// the same.
	if isDeadLetter(msg) && bytes.Equal(msg.Payload, known.message.Payload) {
		return false
	}
	return !bytes.Equal(incoming.Digest, dead.Digest)
}

// moveToReusedID gives the dead row of known a "reused-" ID and the error cause. It returns the original version of the
// row, or nil if it has not moved the row.
func (q intakeQueue) moveToReusedID(
	ctx context.Context,
	known *record,
	cause error,
	escape escapeFunc,
) (*record, error) {
	original, err := q.intakes.lockUnleased(ctx, known.seq)
	if err != nil {
		return nil, err
	}
	if original == nil || original.state != storedDead { // an operator has replayed or discarded it since the lookup
		return nil, nil
	}

	moved := *original
	moved.key.MessageID = ident.ReusedID(original.key, known.message.Payload)
	moved.lastError.String = inbox.Clean(cause.Error(), MaxErrorLength)

	// The intake's inbox row now belongs to the second payload, so a replay or death of the moved row must not change
	// it. An empty MessageID says that the message has no row in the intake. MessageID also serves as the message's
	// UUID unless UUID is set, so it is saved there first.
	if q.namesSameIntakeRow(known.origin.Intake) {
		from := *known.origin.Intake
		if from.UUID == nil {
			from.UUID = []byte(from.MessageID)
		}
		from.MessageID = ""
		moved.origin.Intake = &from
	}

	// find_record selects the number and state of the target's row with the new ID. Only its existence matters here.
	taken, err := q.db.Row(ctx, "find_record", []any{q.opts.Target, moved.key.MessageID}, new(int64), new(string))
	if err != nil {
		return nil, err
	}
	if taken { // an earlier reuse of the ID has already stored this payload
		return nil, nil
	}

	if err := q.intakes.relabel(ctx, &moved, escape); err != nil {
		return nil, err
	}
	return original, nil
}
