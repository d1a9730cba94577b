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

// record is a delivery as [Attempts] hands it to the store.
type record struct {
	delivery *delivery.Delivery
	key      inbox.Key
	topic    string
	details  delivery.Details
}

// enter identifies a delivery in front of the application's middlewares.
func (a *attempts) enter(msg *message.Message) record {
	d := delivery.Ensure(msg)
	r := record{delivery: d, topic: message.SubscribeTopicFromCtx(msg.Context())}
	r.details.UUID, r.details.Broker, r.details.Undecorated = d.Original.UUID, true, d.Undecorated
	stored := d.Stored
	if stored != nil && stored.Broker && !stored.Undecorated {
		d.Original.Restore(msg) // it was stored behind the decorators, which have just run again
	}
	var entry inbox.Key
	switch {
	case stored == nil:
		var given bool
		if entry, given = inbox.KeyFrom(d, a.cfg.Consumer(msg), msg.UUID); !given {
			entry, _ = estimateKey(msg, a.cfg.InboxConfig)
		}
		r.key = entry
	case hasFixedKey(stored):
		r.key, r.details.Origin = stored.Key, stored.Origin
	default:
		var complete bool
		entry, complete = estimateKey(msg, a.cfg.InboxConfig)
		r.key, r.details.Origin = retryKey(stored, entry, entry, complete), stored.Origin
		r.key.MessageID, r.key.Claim = stored.Key.MessageID, stored.Key.Claim
	}
	d.Enter(msg.UUID, entry)
	return r.storable()
}

// confirmed returns the record under the key that the inbox layer has used, if a try got that far. A stored row keeps its id.
func (r record) confirmed() record {
	key, ok := r.delivery.Confirmed()
	if !ok {
		return r
	}
	if r.delivery.Stored == nil {
		r.key.MessageID = key.MessageID
	}
	r.key.Tenant, r.key.IdempotencyKey = key.Tenant, key.IdempotencyKey
	r.details.KeyConfirmed, r.details.Edited = true, false
	return r.storable()
}

// storable removes an idempotency key that the database cannot store. It is computed again on the next delivery.
func (r record) storable() record {
	if inbox.TextFault(r.key.Tenant, inbox.MaxID) != "" || inbox.TextFault(r.key.IdempotencyKey, inbox.MaxID) != "" {
		r.key.Tenant, r.key.IdempotencyKey, r.details.KeyConfirmed = "", "", false
	}
	return r
}

// withGeneratedID replaces a missing or invalid id. Deliveries with the same invalid id get the same replacement.
func (r record) withGeneratedID() record {
	suffix := watermill.NewULID()
	if r.key.MessageID != "" {
		sum := sha256.Sum256([]byte(r.key.MessageID))
		suffix = base32.HexEncoding.EncodeToString(sum[:])[:len(suffix)]
	}
	r.key.MessageID = "invalid-" + suffix
	r.details.UUID, r.details.GeneratedID, r.details.KeyConfirmed = cmp.Or(r.details.UUID, r.key.MessageID), true, false
	return r
}

// storeContext returns the context for recording a failure, which must outlast the delivery's context.
func (r record) storeContext(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeout(delivery.WithDetails(context.WithoutCancel(ctx), r.details), countTimeout)
}

func (r record) failure(cause error, counted bool) inbox.Failure {
	return inbox.Failure{Consumer: r.key.Consumer, MessageID: r.key.MessageID, Topic: r.topic, Error: cause.Error(), Counted: counted}
}

func (r record) postponed() inbox.Postponed {
	original := r.delivery.Original
	return inbox.Postponed{
		Key: r.key, UUID: original.UUID, Topic: r.topic, Payload: original.Payload, Metadata: original.Metadata, OrderingKey: r.details.OrderingKey,
	}
}

func (r record) dead(cause error, attempts int) inbox.Dead {
	return inbox.Dead{
		Consumer: r.key.Consumer, MessageID: r.key.MessageID, Tenant: r.key.Tenant, IdempotencyKey: r.key.IdempotencyKey, Topic: r.topic,
		Payload: r.delivery.Original.Payload, Metadata: r.delivery.Original.Metadata, Error: cause.Error(), Attempts: attempts,
	}
}
