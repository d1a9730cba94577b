package middleware

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/base32"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
)

// record describes a delivery in the form that [Attempts] passes to the store.
type record struct {
	delivery *delivery.Delivery
	key      inbox.Key
	topic    string
	details  delivery.Details
	// innerID is set if the application's middlewares change the message ID. It is the changed ID,
	// or a digest of the message if the delivery failed before that ID was known.
	innerID string
}

// enter determines the key of a delivery before the application's middlewares run.
func (a *attempts) enter(msg *message.Message) record {
	d, consumer := delivery.Ensure(msg), a.cfg.Consumer(msg)
	if d.Stored != nil && d.Stored.Key.Consumer != consumer {
		// The inbox stored this message for a different consumer. Its row does not apply to this
		// consumer, so treat the message as if a broker had delivered it.
		d = delivery.New(msg, d.Pipeline)
	}
	r := record{delivery: d, topic: message.SubscribeTopicFromCtx(msg.Context())}
	r.details.UUID, r.details.Broker, r.details.Undecorated = d.Original.UUID, true, d.Undecorated
	stored := d.Stored
	entry := inbox.Key{Consumer: consumer}
	switch {
	case stored == nil:
		var given bool
		if entry, given = inbox.KeyFrom(d, consumer, msg.UUID); !given {
			entry, _ = estimateKey(consumer, msg, a.cfg.InboxConfig)
		}
		r.key = entry
	case hasFixedKey(stored):
		r.key, r.details.Origin = stored.Key, stored.Origin
	default:
		stored.RestoreAdded(msg, d.Original.Metadata)
		var complete bool
		entry, complete = estimateKey(consumer, msg, a.cfg.InboxConfig)
		r.key, r.details.Origin = stored.Key, stored.Origin
		// A key computed here, before the application's middlewares, is only an estimate. Do not
		// let it replace a stored key that an earlier delivery computed after them.
		if !stored.KeyConfirmed && stored.InnerID == "" {
			estimate := retryKey(stored, entry, entry, complete, true)
			r.key.Tenant, r.key.IdempotencyKey = estimate.Tenant, estimate.IdempotencyKey
		}
	}
	d.Enter(delivery.Entry{UUID: msg.UUID, Key: entry, ID: r.key.MessageID})
	return r.storable()
}

// confirmed returns the record with the tenant and idempotency key that were computed for
// deduplication, after the application's middlewares. If the delivery failed before that point, the
// record keeps the values computed before those middlewares.
func (r record) confirmed() record {
	key, ok := r.delivery.Confirmed()
	if !ok {
		return r
	}
	r.key.Tenant, r.key.IdempotencyKey = key.Tenant, key.IdempotencyKey
	if r.details.KeyConfirmed = key.MessageID == r.key.MessageID; !r.details.KeyConfirmed {
		r.innerID = key.MessageID
	}
	if r.details.InnerID = ""; validID(r.innerID) {
		r.details.InnerID = r.innerID
	}
	return r.storable()
}

// storable clears the tenant and idempotency key if the database cannot store either of them, for
// example because it is too long. The next delivery computes them again.
func (r record) storable() record {
	if inbox.TextFault(r.key.Tenant, inbox.MaxID) != "" || inbox.TextFault(r.key.IdempotencyKey, inbox.MaxID) != "" {
		r.key.Tenant, r.key.IdempotencyKey, r.details.KeyConfirmed = "", "", false
	}
	return r
}

// withGeneratedID replaces a missing or invalid ID. Deliveries with the same invalid ID get the
// same replacement.
func (r record) withGeneratedID() record {
	suffix := watermill.NewULID()
	if r.key.MessageID != "" {
		suffix = digest(r.key.MessageID)
	}
	r.key.MessageID = "invalid-" + suffix
	r.details.UUID, r.details.GeneratedID, r.details.KeyConfirmed = cmp.Or(r.details.UUID, r.key.MessageID), true, false
	return r
}

// distinct returns r with the ID under which the message is stored in the inbox. If a middleware
// changed the message ID, that ID combines the delivered and the changed ID. Neither is enough
// alone: several messages can share the delivered ID, and a middleware that splits a message
// produces several changed IDs.
func (r record) distinct() record {
	if r.innerID != "" && r.delivery.Stored == nil && !r.details.GeneratedID {
		r.key.MessageID, r.details.GeneratedID = qualify(r.key.MessageID, r.innerID), true
	}
	return r
}

// digest returns a 26-character hash of text, the same length as a ULID.
func digest(text string) string {
	sum := sha256.Sum256([]byte(text))
	return base32.HexEncoding.EncodeToString(sum[:])[:26]
}

// storeContext returns the context for recording a failure. It is not canceled with the delivery's
// context.
func (r record) storeContext(ctx context.Context) (context.Context, context.CancelFunc) {
	r.details.Tenant = r.key.Tenant
	return context.WithTimeout(delivery.WithDetails(context.WithoutCancel(ctx), r.details), countTimeout)
}

func (r record) failure(cause error, counted bool) inbox.Failure {
	return inbox.Failure{Consumer: r.key.Consumer, MessageID: r.key.MessageID, Topic: r.topic, Error: cause.Error(), Counted: counted}
}

func (r record) postponed() inbox.Postponed {
	original := r.delivery.Original
	return inbox.Postponed{
		Key: r.key, UUID: r.details.UUID, Topic: r.topic, Payload: original.Payload, Metadata: original.Metadata, OrderingKey: r.details.OrderingKey,
	}
}

func (r record) dead(cause error, attempts int) inbox.Dead {
	return inbox.Dead{
		Consumer: r.key.Consumer, MessageID: r.key.MessageID, Tenant: r.key.Tenant, IdempotencyKey: r.key.IdempotencyKey, Topic: r.topic,
		Payload: r.delivery.Original.Payload, Metadata: r.delivery.Original.Metadata, Error: cause.Error(), Attempts: attempts,
	}
}
