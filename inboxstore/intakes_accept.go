package inboxstore

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"strings"
	"unicode/utf8"

	"github.com/ThreeDotsLabs/watermill/message"
	"go.opentelemetry.io/otel"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/base/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/consume/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/consume/transport"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// intakeQueue is the queue for one call of Accept by throttle.Intake. It stores the message with a delivery header,
// and returns [outboxstore.ErrConflict] if the message collides with that of another intake. After an error, the
// caller must roll back.
type intakeQueue struct {
	*sqlQueue
	opts delivery.IntakeOptions
}

// checkStored allows binary metadata, which the delivery header can hold.
func (q intakeQueue) checkStored(envelopes []outboxstore.Envelope) error {
	checked := make([]outboxstore.Envelope, len(envelopes))
	for i, e := range envelopes {
		if checked[i] = e; e.Message != nil {
			metadata := make(message.Metadata, len(e.Message.Metadata))
			for key, value := range e.Message.Metadata {
				metadata[maskBinary(key)] = maskBinary(value)
			}
			checked[i] = withMetadata(e, metadata)
		}
	}
	return q.sqlQueue.checkStored(checked)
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

func withMetadata(e outboxstore.Envelope, metadata message.Metadata) outboxstore.Envelope {
	msg := message.NewMessage(e.Message.UUID, e.Message.Payload)
	msg.SetContext(e.Message.Context())
	msg.Metadata, e.Message = metadata, msg
	return e
}

func (q intakeQueue) appendStored(ctx context.Context, consumer string, envelopes []outboxstore.Envelope) ([]outboxstore.Result, error) {
	if consumer != q.opts.Target || len(envelopes) != 1 { // the envelopes of a wrapper
		return q.sqlQueue.appendStored(ctx, consumer, envelopes)
	}
	e := envelopes[0]
	if err := q.checkSameID(ctx, e.Message); err != nil {
		return nil, err
	}
	origin, err := q.origin(ctx)
	if err != nil {
		return nil, wrap("accept", err)
	}
	encoded := withMetadata(e, rowformat.EncodeMap(consumer, e.Message.UUID, e.Message, origin))
	results, err := q.sqlQueue.appendStored(ctx, consumer, []outboxstore.Envelope{encoded})
	switch {
	case err != nil:
		return nil, err
	case results[0].Outcome == outboxstore.Enqueued:
		results[0].Envelope.Message = e.Message
		return results, nil
	}
	return results, q.skip(ctx, e.Message, &results[0])
}

func (q intakeQueue) origin(ctx context.Context) (rowformat.Origin, error) {
	in := q.opts.Intake
	if q.opts.Stored && in.HasRow() {
		state, _, err := q.dedup.find(ctx, in.HookKey())
		if in.Hooked = handled(state); err == nil && !in.Hooked {
			in.Hooked, err = q.dedup.hookedFormerly(ctx, in.Consumer, in.Key())
		}
		if err != nil {
			return rowformat.Origin{}, err
		}
	}
	return rowformat.Origin{Intake: &in, KafkaValues: q.opts.KafkaValues}, nil
}

// checkSameID examines the unprocessed row that has the ID of msg. It precedes the append, which replaces a dead row.
func (q intakeQueue) checkSameID(ctx context.Context, msg *message.Message) error {
	var state, metadata string
	var payload []byte
	found, err := q.db.Row(ctx, q.sql.findUnprocessed, []any{q.opts.Target, msg.UUID}, &state, &payload, &metadata)
	if err != nil || !found {
		return wrap("accept", err)
	}
	stored, origin := rowformat.Parse(q.opts.Target, msg.UUID, payload, metadata)
	if state == recordLeased && origin.Intake.HasRow() && q.isSameMessage(origin.Intake) { // see [claim.Return]
		return fmt.Errorf("inboxstore: consumer %q has not finished its last attempt: %w", q.opts.Target, inbox.ErrInFlight)
	}
	return q.checkCollision(msg, stored, origin.Intake)
}

// skip completes r, the result for the duplicate msg. r.Conflict stays set only if the payloads have the same ID or
// the original has passed no intake.
func (q intakeQueue) skip(ctx context.Context, msg *message.Message, r *outboxstore.Result) error {
	original, id := r.Envelope.Message.Copy(), r.Envelope.Message.UUID
	from := rowformat.Decode(q.opts.Target, original).Intake
	if err := q.checkCollision(msg, original, from); err != nil {
		return err
	}
	if from != nil && id != msg.UUID || from.HasRow() && q.isSameMessage(from) {
		r.Conflict = false
	}
	if !q.opts.HoldsRow {
		return nil
	}
	// If the original becomes dead, that does not delete the duplicate's inbox row, which would keep its ID and key.
	return wrap("accept", q.db.Borrowed(func(ctx context.Context) error {
		if state, err := q.dedup.inboxState(ctx, q.opts.Target, id); err != nil || state == stateProcessed {
			return err
		}
		return q.intakes.release(ctx, &q.opts.Intake)
	})(ctx))
}

// checkCollision returns an error if original is a different message from another intake. from may be nil.
func (q intakeQueue) checkCollision(msg, original *message.Message, from *rowformat.Intake) error {
	if from == nil || q.isSameIntake(from) || hasSameContent(msg, original) {
		return nil
	}
	shared := "ID"
	if original.UUID != msg.UUID {
		shared = "idempotency key"
	}
	return collisionError(fmt.Sprintf("inboxstore: consumer %q has a different message with this %s, %q from the intake %q; "+
		"if both must run, prefix e.Message.UUID and any e.IdempotencyKey in the function that you pass to throttle.Intake, and replay this message; otherwise discard it",
		q.opts.Target, shared, original.UUID, from.Consumer))
}

// collisionError matches [outboxstore.ErrConflict], whose text names the outbox.
type collisionError string

func (e collisionError) Error() string { return string(e) }
func (collisionError) Unwrap() error   { return outboxstore.ErrConflict }

func (q intakeQueue) isSameIntake(other *rowformat.Intake) bool {
	former, _ := q.dedup.renames.Load(q.opts.Intake.Consumer)
	return other.Consumer == q.opts.Intake.Consumer || former == other.Consumer
}

func (q intakeQueue) isSameMessage(other *rowformat.Intake) bool {
	return q.isSameIntake(other) && other.MessageID == q.opts.Intake.MessageID
}

// hasSameContent ignores the metadata that a redelivery or the append has added.
func hasSameContent(msg, stored *message.Message) bool {
	given, kept := transport.StableMetadata(msg.Metadata), transport.StableMetadata(stored.Metadata)
	for _, key := range append([]string{delivery.CorrelationKey}, otel.GetTextMapPropagator().Fields()...) {
		if _, own := given[key]; !own {
			delete(kept, key)
		}
	}
	return bytes.Equal(msg.Payload, stored.Payload) && (msg.Payload == nil) == (stored.Payload == nil) && maps.Equal(given, kept)
}
