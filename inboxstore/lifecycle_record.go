package inboxstore

import (
	"context"
	"database/sql"
	"maps"
	"slices"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/rowformat"
)

// MaxErrorLength is the greatest length, in bytes, of an error text that is kept with a row.
const MaxErrorLength = 2048

// States of a row in inbox_stored.
const (
	recordPending = "accepted"
	recordLeased  = "leased"
	recordDead    = "dead"
)

// record is a stored message. Store.lock loads neither its payload, topic nor ordering key, which no transition changes.
type record struct {
	seq                int64
	queue, state       string
	key                inbox.Key
	topic, orderingKey string
	message            *message.Message
	origin             rowformat.Origin
	attempts           int
	lastError          sql.NullString
}

// newRecord returns the record of a broker's message that enters the retry queue.
func newRecord(ctx context.Context, p inbox.Postponed) *record {
	details, ok := delivery.DetailsIn(ctx)
	if !ok {
		details.Origin = rowformat.Origin{Broker: true, KeyConfirmed: true}
	}
	msg := message.NewMessage(p.UUID, p.Payload)
	maps.Copy(msg.Metadata, p.Metadata)
	p.Key.Claim = nil
	return &record{
		queue: rowformat.RetryQueue(p.Key.Consumer), state: recordPending, key: p.Key,
		topic: storedTopic(p.Topic), orderingKey: p.OrderingKey, message: msg, origin: details.Origin,
	}
}

// newDeadRecord returns the record of a message that is passed to Bury. If the application calls Bury directly,
// the message is addressed by consumer alone, like an accepted message.
func newDeadRecord(ctx context.Context, d inbox.Dead) *record {
	details, ok := delivery.DetailsIn(ctx)
	if !ok {
		details.UUID = d.MessageID
	}
	r := newRecord(ctx, inbox.Postponed{
		Key:  inbox.Key{Consumer: d.Consumer, MessageID: d.MessageID, Tenant: d.Tenant, IdempotencyKey: d.IdempotencyKey},
		UUID: details.UUID, Topic: d.Topic, Payload: d.Payload, Metadata: d.Metadata, OrderingKey: details.OrderingKey,
	})
	r.origin = details.Origin
	r.fail(d.Error, d.Attempts)
	return r
}

func storedTopic(topic string) string { return inbox.Clean(topic, inbox.MaxID) }

func (r *record) fail(cause string, attempts int) {
	r.lastError, r.attempts = sql.NullString{String: inbox.Clean(cause, MaxErrorLength), Valid: true}, attempts
}

// refineKey adopts the idempotency key that a delivery of this record has computed.
func (r *record) refineKey(ctx context.Context, key inbox.Key) {
	if details, ok := delivery.DetailsIn(ctx); ok && r.origin.Broker {
		r.key.Tenant, r.key.IdempotencyKey, r.origin = key.Tenant, key.IdempotencyKey, details.Origin
	}
}

// confirmedKey returns the part of the record's key that can prove it a duplicate.
func (r *record) confirmedKey() inbox.Key {
	if r.origin.Broker && !r.origin.KeyConfirmed {
		return inbox.Key{Consumer: r.key.Consumer, MessageID: r.key.MessageID}
	}
	return r.key
}

// metadata returns the metadata column of the record.
func (r *record) metadata() string {
	return rowformat.Encode(r.queue, r.key.MessageID, r.message, r.origin)
}

// payload returns the payload column of the record, which must not be NULL.
func (r *record) payload() []byte {
	if r.message.Payload == nil {
		return []byte{}
	}
	return r.message.Payload
}

// edit applies an edit. Metadata entries that an editor has seen in text form and left unchanged keep their bytes.
func (r *record) edit(e Edit) {
	if e.Payload != nil {
		r.message.Payload = slices.Clone(e.Payload)
	}
	if e.Metadata != nil {
		r.message.Metadata = rowformat.WithBytes(e.Metadata, r.message.Metadata)
	}
	r.origin.Edited, r.origin.KeyConfirmed = r.origin.Broker, false
}

// displayed returns the message of a row for operators, who know it by its id. A payload that was not loaded stays nil.
func displayed(queue, id string, payload []byte, metadata string) *message.Message {
	msg, _ := rowformat.Parse(queue, id, payload, metadata)
	msg.UUID = id
	if payload == nil {
		msg.Payload = nil
	}
	return msg
}

// failureOf returns the failure that Postpone counts.
func failureOf(p inbox.Postponed) inbox.Failure {
	return inbox.Failure{Consumer: p.Key.Consumer, MessageID: p.Key.MessageID, Topic: p.Topic, Error: p.Error, Counted: p.Counted}
}

// unlessFresh turns the answer of the inbox into the error of a transition that requires an unhandled message.
func unlessFresh(outcome inbox.Outcome, err error) error {
	switch {
	case err != nil, outcome == inbox.Fresh:
		return err
	case outcome == inbox.Duplicate:
		return delivery.ErrDuplicate
	}
	return inbox.ErrInFlight
}
