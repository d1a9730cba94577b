package jobs

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/internal/backend"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/introspect/roundtrip"
	"github.com/watermill-inbox/watermill-inbox/internal/knownid"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// Options describes one job or event. The limits of [outboxstore.Envelope] apply.
type Options struct {
	// ID deduplicates the message, and identifies a job for [Job.Cancel]. All tenants share the IDs, so include the
	// tenant in an ID that is unique only within it.
	//
	// Defaults to a new ULID, except in [Job.Webhook], which requires it.
	ID string
	// Tenant and IdempotencyKey are optional. Messages of one tenant with the same key are duplicates, even if their
	// IDs or payloads differ. If both are empty, a message that a handler sends inherits the handler's tenant.
	//
	// All tenants share a key without a Tenant. If a tenant's handler sends such a key, and an earlier message with it
	// has another payload, the call returns outboxstore.ErrConflict.
	Tenant, IdempotencyKey string
	// OrderingKey makes the message wait for earlier messages with the same key. By default, messages are unordered.
	OrderingKey string
	// DueAt is the earliest time at which the job runs, or the event is published. By default, it is due immediately.
	DueAt time.Time
	// Metadata is copied to the message. A handler reads it through [Message].
	Metadata message.Metadata
}

// payloadType is the [knownid.PayloadType] of a Job[T].
type payloadType[T any] struct{}

func (payloadType[T]) DecodeToSameValue(a, b []byte) bool {
	return roundtrip.DecodeToSameValue[T](a, b)
}

// encode returns the JSON of payload, unless check finds that it has lost data.
func encode[T any](payload T, check func(payload T, body []byte) error) ([]byte, error) {
	body, err := json.Marshal(payload)
	if err != nil {
		return nil, fmt.Errorf("jobs: encode the payload: %w", err)
	}

	if err := check(payload, body); err != nil {
		return nil, fmt.Errorf("jobs: %w", err)
	}

	return body, nil
}

// newEnvelope returns an envelope without a topic, whose message has ctx and body. decodedAs is nil for an event, whose
// receivers have types of their own.
func (o Options) newEnvelope(ctx context.Context, body []byte, decodedAs knownid.PayloadType) outboxstore.Envelope {
	id := o.ID
	if id == "" {
		id = watermill.NewULID()
	}

	e := outboxstore.Envelope{Message: message.NewMessageWithContext(ctx, id, body), ContentType: "application/json"}
	o.applyTo(&e)

	hasKeyWithoutTenant := o.IdempotencyKey != "" && o.Tenant == ""
	backend.Set(&e, knownid.Rules{
		Type:      decodedAs,
		SharedKey: hasKeyWithoutTenant && delivery.InheritedTenant(ctx, e.Message) != "",
	})

	return e
}

// applyTo copies all options except ID to e.
func (o Options) applyTo(e *outboxstore.Envelope) {
	e.Tenant = o.Tenant
	e.IdempotencyKey = o.IdempotencyKey
	e.OrderingKey = o.OrderingKey
	e.DueAt = o.DueAt
	maps.Copy(e.Message.Metadata, o.Metadata)
}

// Publish encodes event as JSON, and publishes it to topic with ctx. The rules of [outboxstore.Store.Publisher] apply,
// so the event commits with the transaction or the leased handler of ctx.
//
// Publish returns an error if the JSON lacks some of the event's data, such as a struct with only unexported fields.
func Publish(ctx context.Context, outbox *outboxstore.Store, topic string, event any, opts Options) error {
	body, err := encode(event, roundtrip.CheckEncoding)
	if err != nil {
		return err
	}

	e := opts.newEnvelope(ctx, body, nil)
	outboxstore.SetDetails(e.Message, e)
	return outbox.Publisher().Publish(topic, e.Message)
}

// Handler returns a handler that decodes each message's JSON payload, and passes it to handle. Use it for a broker's
// messages, such as those of [Publish].
//
// A payload that is not JSON fails permanently. JSON that does not fit T is retried like any other failure, because a
// replica of a newer release may be able to read it. Unknown fields are ignored, and missing fields stay zero.
func Handler[T any](handle func(context.Context, T) error) message.NoPublishHandlerFunc {
	if handle == nil {
		return nil // the router's startup reports it
	}

	return func(msg *message.Message) error {
		var payload T
		if err := json.Unmarshal(msg.Payload, &payload); err != nil {
			err = fmt.Errorf("jobs: decode the payload as %T: %w", payload, err)
			if !json.Valid(msg.Payload) {
				return middleware.Permanent(err)
			}
			return err
		}

		return handle(context.WithValue(msg.Context(), messageKey{}, msg), payload)
	}
}

// messageKey is the context key of the message that [Handler] has decoded.
type messageKey struct{}

// Message returns the message that is being handled with ctx, for its ID and metadata. It returns nil if ctx does not
// come from a handler.
func Message(ctx context.Context) *message.Message {
	if msg, ok := ctx.Value(messageKey{}).(*message.Message); ok {
		return msg
	}

	// The context of a function of middleware.OnComplete belongs to the delivery, but does not derive from the handler's.
	if d := delivery.FromContext(ctx); d != nil {
		return d.Message
	}
	return nil
}
