package inboxstore

import (
	"bytes"
	"context"
	"maps"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/ThreeDotsLabs/watermill/message/router/middleware"
	"go.opentelemetry.io/otel"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/base/introspect"
	"github.com/watermill-inbox/watermill-inbox/internal/base/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/consume/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/consume/transport"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// An intake is a consumer that only stores its messages for a throttled consumer, the target. Both have an
// inbox row for the message. This file decides what Accept does if the target already has the message's ID or key.
//
// The original is the message that the target already has. While it is unprocessed, it is also called the predecessor.
// Its delivery header ([rowformat.Origin]), an entry in the stored metadata, names the intake through which it came. A
// new message with its ID is a duplicate if it comes from the same intake or has the same content. Otherwise it is a
// collision, which is rejected because skipping it would lose a message.

// intakeQueue is the queue for one call of Accept by throttle.Intake. It stores the message with a delivery header,
// and returns [outboxstore.ErrConflict] if the message collides with that of another intake. After an error, the
// caller must roll back.
type intakeQueue struct {
	*sqlQueue
	opts delivery.IntakeOptions
}

// validateEnvelopes validates envelopes like the ordinary queue, but allows binary metadata. A broker's message can have
// such metadata, and the delivery header preserves it. The check therefore runs on copies with those bytes masked.
func (q intakeQueue) validateEnvelopes(envelopes []outboxstore.Envelope) error {
	checked := make([]outboxstore.Envelope, len(envelopes))
	for i, e := range envelopes {
		checked[i] = e
		if e.Message != nil {
			metadata := make(message.Metadata, len(e.Message.Metadata))
			for key, value := range e.Message.Metadata {
				metadata[maskBinary(key)] = maskBinary(value)
			}
			checked[i] = withMetadata(e, metadata)
		}
	}

	return q.sqlQueue.validateEnvelopes(checked)
}

// maskBinary replaces each byte that is not valid text with a question mark.
func maskBinary(value string) string {
	return strings.Map(func(r rune) rune {
		if r == 0 || r == utf8.RuneError {
			return '?'
		}
		return r
	}, value)
}

// withMetadata returns e with a new message that has the given metadata. The caller's message is not changed.
func withMetadata(e outboxstore.Envelope, metadata message.Metadata) outboxstore.Envelope {
	msg := message.NewMessage(e.Message.UUID, e.Message.Payload)
	msg.SetContext(e.Message.Context())
	msg.Metadata = metadata
	e.Message = msg
	return e
}

// appendStored stores the intake's message in the target's queue, with a delivery header that names the intake. The
// message replaces a dead predecessor, unless its dead hook has committed. It fails if a different message from another intake has the ID.
//
// It skips a duplicate or an unchanged redelivery, and can then delete the inbox row that this delivery has inserted
// in the intake; see deleteNewIntakeRow.
func (q intakeQueue) appendStored(
	ctx context.Context,
	consumer string,
	envelopes []outboxstore.Envelope,
) ([]outboxstore.Result, error) {
	// An intake stores exactly one message, for its target. Anything else was added by an application's wrapper
	// around the store, and is accepted as usual.
	if consumer != q.opts.Target || len(envelopes) != 1 {
		return q.sqlQueue.appendStored(ctx, consumer, envelopes)
	}

	e := envelopes[0]

	// The lookup comes first, because the append would replace a dead row.
	predecessor, err := q.findPredecessor(ctx, e.Message.UUID)
	if err != nil {
		return nil, err
	}
	if predecessor != nil {
		skipped, err := q.skipIfCompensated(ctx, e, predecessor)
		if err != nil {
			return nil, err
		}
		if skipped != nil {
			return skipped, nil
		}

		if q.isRedelivery(e.Message, predecessor) {
			duplicate := outboxstore.Result{Outcome: outboxstore.AlreadyEnqueued, Envelope: e, Seq: predecessor.seq}
			return []outboxstore.Result{duplicate}, q.deleteNewIntakeRow(ctx)
		}
		if err := q.checkCollision(e.Message, predecessor.message, predecessor.origin.Intake); err != nil {
			return nil, err
		}
	}

	origin, err := q.buildOrigin(ctx)
	if err != nil {
		return nil, wrap("accept", err)
	}

	encoded := withMetadata(e, rowformat.EncodeMap(consumer, e.Message.UUID, e.Message, origin))

	results, keptPredecessor, err := q.appendSuperseding(ctx, encoded, e.Message, predecessor)
	if err != nil {
		return nil, err
	}
	if results[0].Outcome != outboxstore.Enqueued {
		return results, q.finishDuplicate(ctx, e, &results[0])
	}

	// If findPredecessor has found a dead row under the unprefixed ID, the append has not replaced it, because the IDs
	// differ. A replay of that row would run the message again, so discard_dead deletes the row, unless
	// appendSuperseding has kept it as a "reused-" row. queryConsumers serves only to run that statement.
	if predecessor != nil && !keptPredecessor && predecessor.message.UUID != e.Message.UUID {
		err = q.db.WithoutScansThenRestore(func(ctx context.Context) error {
			_, err := queryConsumers(ctx, q.db, "discard_dead", seqList(predecessor.seq))
			return err
		})(ctx)
	}

	// Return the caller's message, instead of the copy with the delivery header.
	results[0].Envelope.Message = e.Message
	return results, wrap("accept", err)
}

// buildOrigin returns the delivery header of the message. The header records whether the dead hook has already
// committed under the intake's name, so that it does not run again for the target.
func (q intakeQueue) buildOrigin(ctx context.Context) (rowformat.Origin, error) {
	in := q.opts.Intake
	if q.opts.DeadHookMayHaveRun && in.HasRow() {
		state, _, err := q.dedup.find(ctx, in.HookKey())
		if err != nil {
			return rowformat.Origin{}, err
		}
		in.Hooked = isProcessedOrAccepted(state)

		if !in.Hooked {
			in.Hooked, err = q.dedup.hookCommittedUnderFormerName(ctx, in.Consumer, in.Key())
			if err != nil {
				return rowformat.Origin{}, err
			}
		}
	}

	return rowformat.Origin{Intake: &in, KafkaValues: q.opts.KafkaValues}, nil
}

// findPredecessor returns the target's unprocessed row for this message, or nil. It first looks for the given ID.
// An intake can add a prefix to its IDs, and may have stored the message before it did so. findPredecessor
// therefore also accepts a dead row with the unprefixed ID, if its header names this very message.
func (q intakeQueue) findPredecessor(ctx context.Context, id string) (*record, error) {
	in := &q.opts.Intake
	predecessor, err := q.findUnprocessed(ctx, id)
	if err != nil {
		return nil, err
	}
	if predecessor != nil {
		return predecessor, nil
	}

	// in.MessageID is the message's ID in the intake, without the prefix. A sibling is a further message that the same
	// delivery stores. Only the first message takes the place of an unprefixed row.
	mayHaveUnprefixedRow := in.HasRow() && !in.Sibling && in.MessageID != id
	if !mayHaveUnprefixedRow {
		return nil, nil
	}

	predecessor, err = q.findUnprocessed(ctx, in.MessageID)
	if err != nil {
		return nil, err
	}
	if predecessor == nil || predecessor.state != storedDead || !q.namesSameIntakeRow(predecessor.origin.Intake) {
		return nil, nil
	}

	return predecessor, nil
}

// findUnprocessed returns the target's unprocessed row with the given ID, or nil.
func (q intakeQueue) findUnprocessed(ctx context.Context, id string) (*record, error) {
	r := record{key: inbox.Key{Consumer: q.opts.Target, MessageID: id}}
	var payload []byte
	found, err := q.db.Row(ctx, "find_unprocessed", []any{q.opts.Target, id}, &r.seq, &r.state, &payload, &r.rawMetadata)
	if err != nil {
		return nil, wrap("accept", err)
	}
	if !found {
		return nil, nil
	}

	r.message, r.origin = rowformat.Parse(q.opts.Target, id, payload, r.rawMetadata)
	return &r, nil
}

// isRedelivery reports whether msg is an unchanged redelivery of the stored predecessor, which it must then not
// replace; see [delivery.IntakeOptions.AckIfStoredUnchanged]. A requeue from a dead-letter topic has the same payload
// too, so only its position or metadata distinguishes it from a redelivery.
func (q intakeQueue) isRedelivery(msg *message.Message, predecessor *record) bool {
	in := &q.opts.Intake
	from := predecessor.origin.Intake
	if !q.opts.AckIfStoredUnchanged || !q.namesSameIntakeRow(from) {
		return false
	}

	sameKey := in.Tenant == from.Tenant && in.IdempotencyKey == from.IdempotencyKey
	if !bytes.Equal(in.Digest, from.Digest) || !sameKey {
		return false
	}
	if !isDeadLetter(msg) {
		return true
	}

	// On Kafka, a redelivery is the same record, with the same partition, offset and timestamp. A requeue is a new
	// record. For other brokers, msg counts as a redelivery if the stored message already has all its metadata.
	if q.opts.KafkaValues != "" {
		position := introspect.WithKafkaValues(context.Background(), q.opts.KafkaValues)
		return introspect.IsSavedRecord(position, predecessor.origin.KafkaValues)
	}

	return hasMetadata(predecessor.message, transport.StableMetadata(msg.Metadata))
}

// finishDuplicate handles the envelope e, which the target has skipped as a duplicate with the result r. It
// rejects a collision, and deletes the intake's inbox row unless the original is processed. r.Conflict stays
// set only if the original has passed no intake, or if this intake has given two messages the same ID.
func (q intakeQueue) finishDuplicate(ctx context.Context, e outboxstore.Envelope, r *outboxstore.Result) error {
	msg := e.Message
	original := r.Envelope.Message.Copy()
	id := r.Envelope.Message.UUID

	from := rowformat.Decode(q.opts.Target, original).Intake
	if err := q.checkCollision(msg, original, from); err != nil {
		return err
	}

	if err := q.requireNotReturning(ctx, id, from); err != nil {
		return err
	}

	matchedByKey := from != nil && id != msg.UUID
	if matchedByKey || q.namesSameIntakeRow(from) {
		r.Conflict = false
	}

	// If the original is processed, it cannot become dead and free its ID and key again, so the intake's row can stay.
	// That does not hold if e has another idempotency key, which the target has not recorded.
	if e.IdempotencyKey == "" || e.IdempotencyKey == r.Envelope.IdempotencyKey {
		state, _, err := q.dedup.find(ctx, inbox.Key{Consumer: q.opts.Target, MessageID: id})
		if err != nil {
			return wrap("accept", err)
		}
		if state == inboxProcessed { // the message and its key stay duplicates, so the intake's row can stay too
			return nil
		}
	}

	return q.deleteNewIntakeRow(ctx)
}

// requireNotReturning returns [delivery.ErrLastAttemptUnfinished] if the original is running or dead, and has already
// deleted its inbox row in the intake. The original is then leaving the target, for example to go back to a broker. The
// new delivery may be that very message, so skipping it as a duplicate could lose it.
func (q intakeQueue) requireNotReturning(ctx context.Context, originalID string, from *rowformat.Intake) error {
	if !from.HasRow() {
		return nil
	}

	original, err := q.findUnprocessed(ctx, originalID)
	if err != nil {
		return err
	}
	if original == nil || original.state == storedPending {
		return nil
	}

	// If the original still has its inbox row in the intake, it is not leaving. That check is skipped if this delivery
	// has the same ID in the same intake: it has inserted that row itself, so the original's was gone.
	if !q.namesSameIntakeRow(from) {
		state, _, err := q.dedup.find(ctx, inbox.Key{Consumer: from.Consumer, MessageID: from.MessageID})
		if err != nil {
			return wrap("accept", err)
		}
		if state != "" {
			return nil
		}
	}

	return delivery.ErrLastAttemptUnfinished
}

// deleteNewIntakeRow deletes the inbox row that this delivery has inserted in the intake, after the target has skipped
// the message as a duplicate. No stored message refers to that row, so nothing would delete it if the original became
// dead. The intake would then keep skipping an ID or key that is free again in the target.
func (q intakeQueue) deleteNewIntakeRow(ctx context.Context) error {
	if !q.opts.IntakeRowIsProcessed { // this transaction has marked no row as processed
		return nil
	}

	deleteRow := q.db.WithoutScansThenRestore(func(ctx context.Context) error {
		return q.intakes.deleteInboxRow(ctx, &q.opts.Intake)
	})
	return wrap("accept", deleteRow(ctx))
}

// checkCollision returns an error if original is a different message from another intake. from is the original's
// intake, or nil if it has passed none.
func (q intakeQueue) checkCollision(msg, original *message.Message, from *rowformat.Intake) error {
	if from == nil || q.isSameIntake(from) || hasSameContent(msg, original) {
		return nil
	}
	return delivery.CollisionError{
		Target:   q.opts.Target,
		Original: original.UUID,
		Intake:   from.Consumer,
		Kind:     outboxstore.ErrConflict,
	}
}

// isSameIntake reports whether other names this intake, by its current or its former name.
func (q intakeQueue) isSameIntake(other *rowformat.Intake) bool {
	former, _ := q.dedup.allFormerNames.Load(q.opts.Intake.Consumer)
	return other.Consumer == q.opts.Intake.Consumer || former == other.Consumer
}

// namesSameIntakeRow reports whether other, which may be nil, names the inbox row of this delivery.
func (q intakeQueue) namesSameIntakeRow(other *rowformat.Intake) bool {
	return other.HasRow() && q.isSameIntake(other) && other.MessageID == q.opts.Intake.MessageID
}

// hasSameContent reports whether two messages have the same payload and metadata. It ignores the metadata that
// a redelivery, a dead-letter topic or the append has added.
func hasSameContent(msg, stored *message.Message) bool {
	newMetadata := transport.StableMetadata(msg.Metadata)
	storedMetadata := transport.StableMetadata(stored.Metadata)

	// The append adds a correlation ID and a trace context if the message lacks them, so such an entry is compared
	// only if msg has it. If either message has passed a dead-letter topic, these entries are never compared.
	tracing := append([]string{delivery.CorrelationKey}, otel.GetTextMapPropagator().Fields()...)
	deadLetter := isDeadLetter(msg) || isDeadLetter(stored)
	wasAdded := func(key, _ string) bool {
		if slices.Contains(tracing, key) {
			return deadLetter || msg.Metadata[key] == ""
		}
		addedByDeadLettering := strings.HasSuffix(key, "_poisoned") ||
			strings.HasPrefix(key, "_watermill") ||
			strings.HasPrefix(key, "amqp.")
		return deadLetter && addedByDeadLettering
	}

	maps.DeleteFunc(newMetadata, wasAdded)
	maps.DeleteFunc(storedMetadata, wasAdded)

	samePayload := bytes.Equal(msg.Payload, stored.Payload) && (msg.Payload == nil) == (stored.Payload == nil)
	return samePayload && maps.Equal(newMetadata, storedMetadata)
}

// hasMetadata reports whether msg has all of the entries.
func hasMetadata(msg *message.Message, entries message.Metadata) bool {
	for key, value := range entries {
		if msg.Metadata[key] != value {
			return false
		}
	}
	return true
}

// isDeadLetter reports whether msg has passed through a dead-letter topic.
func isDeadLetter(msg *message.Message) bool { return msg.Metadata[middleware.PoisonedTopicKey] != "" }
