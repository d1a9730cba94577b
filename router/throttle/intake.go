package throttle

import (
	"context"
	"errors"
	"fmt"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/consume/delivery"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// Intake returns a handler that stores a broker's messages for a throttled consumer. Give the handler
// another name than that consumer.
//
// The envelope has a copy of the message, with the ID, tenant and idempotency key by which the router has
// deduplicated it. describe, which may be nil, can change the envelope. Its error fails the delivery. If it
// changes the tenant but not the idempotency key, that key is removed, because the tenant scopes it.
//
// Messages keep their order only if describe sets an ordering key, and the handler's subscriber delivers
// that key in order.
//
// A message becomes dead if its envelope is invalid, or if the consumer has its ID with another payload.
func Intake(store inboxstore.Acceptor, consumer string, describe func(*outboxstore.Envelope) error) message.NoPublishHandlerFunc {
	return func(msg *message.Message) error {
		key := keyOf(msg)
		if key.Consumer == consumer { // Accept would skip the message as a duplicate of itself
			return fmt.Errorf("throttle: the intake handler and its target are both the consumer %q; give the handler another consumer name", consumer)
		}
		ctx := msg.Context()
		e := outboxstore.Envelope{Topic: message.SubscribeTopicFromCtx(ctx), Message: msg.CopyWithContext(), Tenant: key.Tenant, IdempotencyKey: key.IdempotencyKey}
		e.Message.UUID = key.MessageID
		if describe != nil {
			if err := describe(&e); err != nil {
				return err
			}
		}
		if e.Tenant != key.Tenant && e.IdempotencyKey == key.IdempotencyKey {
			e.IdempotencyKey = ""
		}
		return accept(ctx, store, inboxstore.Envelope{Consumer: consumer, Envelope: e})
	}
}

// keyOf returns the key by which the router has deduplicated msg, or else its UUID.
func keyOf(msg *message.Message) inbox.Key {
	if d := delivery.Of(msg); d != nil && d.Parts() == nil { // only the first part of a split message has the delivery's key
		if key, ok := d.Confirmed(); ok {
			return key
		}
	}
	return inbox.Key{MessageID: msg.UUID}
}

func accept(ctx context.Context, store inboxstore.Acceptor, e inboxstore.Envelope) error {
	results, err := store.Accept(ctx, e)
	if errors.Is(err, uow.ErrNoTransaction) { // leased mode
		results, err = store.AcceptOwn(ctx, e)
	}
	switch {
	case errors.Is(err, outboxstore.ErrInvalid):
		return middleware.Permanent(err)
	case err == nil && results[0].Conflict && results[0].Envelope.Message.UUID == e.Message.UUID:
		return middleware.Permanent(fmt.Errorf("throttle: %w: consumer %q, ID %q", outboxstore.ErrConflict, e.Consumer, e.Message.UUID))
	}
	return err
}
