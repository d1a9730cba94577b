package record

import (
	"context"
	"maps"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
)

// Options are the options of one call of Fail, Postpone, Behind or Bury.
type Options struct {
	delivery.Details
	delivery *delivery.Delivery // the delivery that makes the call, or nil
}

// NewOptions returns the options of a call that has the given arguments.
func NewOptions(ctx context.Context, details delivery.Details) Options {
	return Options{Details: details, delivery: delivery.FromContext(ctx)}
}

// checksHookRecordOf reports whether the caller's handler has a dead hook or is leased, and key has the ID with which its
// message was delivered. The stages could not look up a dead letter under a generated ID.
func (o Options) checksHookRecordOf(key inbox.Key) bool {
	return o.delivery.ChecksHookRecords(key.Consumer) && key.MessageID == o.delivery.Entry().ID
}

// New returns the record of a broker's message that enters the retry queue.
func New(p delivery.Postponed, opts Options) *Record {
	msg := message.NewMessage(p.UUID, p.Payload)
	maps.Copy(msg.Metadata, p.Metadata)
	p.Key.Claim = nil // a lease belongs to one delivery, not to the stored message

	return &Record{
		Queue:                 rowformat.RetryQueue(p.Key.Consumer),
		State:                 Pending,
		Key:                   p.Key,
		Topic:                 StoredTopic(p.Topic),
		OrderingKey:           p.OrderingKey,
		Message:               msg,
		Origin:                opts.Origin,
		MustRun:               opts.FailedInHandler,
		protectOtherPayload:   opts.ProtectOtherPayload,
		SparesCompensated:     opts.checksHookRecordOf(p.Key) && opts.Lease.Receipt == "", // a lease shows that the message was free to run
		callerSkipsRetryQueue: opts.SkipsStored,
	}
}

// NewDead builds the row to store for a message that is passed to Bury.
func NewDead(d inbox.Dead, opts Options) *Record {
	r := New(delivery.Postponed{
		Key: inbox.Key{
			Consumer:       d.Consumer,
			MessageID:      d.MessageID,
			Tenant:         d.Tenant,
			IdempotencyKey: d.IdempotencyKey,
			Digest:         opts.Digest,
		},
		UUID:        opts.UUID,
		Topic:       d.Topic,
		Payload:     d.Payload,
		Metadata:    d.Metadata,
		OrderingKey: opts.OrderingKey,
	}, opts)

	r.MovedFrom = opts.MovedFrom
	r.ConflictsWith = opts.ConflictsWith
	r.contentType = opts.ContentType
	r.source = opts.Source
	r.occurredAt = opts.OccurredAt
	r.SetFailure(d.Error, d.Attempts)
	return r
}

// StoredTopic returns a topic as the topic column holds it: valid text of limited length.
func StoredTopic(topic string) string { return inbox.Clean(topic, inbox.MaxID) }
