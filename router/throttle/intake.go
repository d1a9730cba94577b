package throttle

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/base/unwrap"
	"github.com/watermill-inbox/watermill-inbox/internal/consume/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/optional"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// Intake returns a handler that stores a broker's messages for a throttled consumer. The two need
// different consumer names. If the intake replaces an existing handler, it must keep that handler's name.
//
// The envelope has a copy of the message, with the ID, tenant and idempotency key by which the router has
// deduplicated it. describe, which may be nil, can change the envelope. Its error fails the delivery. If it
// changes the tenant but not the idempotency key, that key is checked under the original tenant, and is
// then removed from the envelope.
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
		e := outboxstore.FromMessage(message.SubscribeTopicFromCtx(ctx), msg) // an accepted message keeps its ordering key
		e.Message, e.Tenant, e.IdempotencyKey = msg.CopyWithContext(), key.Tenant, key.IdempotencyKey
		e.Message.UUID = key.MessageID
		if describe != nil {
			if err := describe(&e); err != nil {
				return err
			}
		}
		if key.IdempotencyKey != "" && e.IdempotencyKey == key.IdempotencyKey && e.Tenant != key.Tenant {
			// The consumer may have processed the key before it had an intake. With a new ID, only the key can match.
			byKey := inbox.Key{Consumer: consumer, MessageID: watermill.NewULID(), Tenant: key.Tenant, IdempotencyKey: key.IdempotencyKey}
			if duplicate, err := isDuplicate(ctx, store, byKey); duplicate || err != nil {
				return err
			}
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
	insert := store.Accept
	if !optional.InTransaction(ctx, store.UnitOfWork()) { // leased mode
		insert = store.AcceptOwn
	}
	results, err := insert(ctx, e)
	if err == nil && results[0].Seq == 0 { // a duplicate of a message that is not stored
		key := inbox.Key{Consumer: e.Consumer, MessageID: e.Message.UUID, Tenant: e.Tenant, IdempotencyKey: e.IdempotencyKey}
		if _, err = isDuplicate(ctx, store, key); err == nil {
			results, err = insert(ctx, e) // its lease may have ended in the meantime
		}
	}
	switch {
	case errors.Is(err, outboxstore.ErrInvalid):
		return middleware.Permanent(err)
	case err == nil && results[0].Conflict && results[0].Envelope.Message.UUID == e.Message.UUID:
		return middleware.Permanent(fmt.Errorf("throttle: %w: consumer %q, ID %q", outboxstore.ErrConflict, e.Consumer, e.Message.UUID))
	}
	return err
}

// isDuplicate reports whether the key's consumer has processed or accepted the message. It returns
// [inbox.ErrInFlight] if the consumer has leased the message directly from a broker. That delivery may have
// crashed, so an ack would lose the message.
func isDuplicate(ctx context.Context, store inboxstore.Acceptor, key inbox.Key) (bool, error) {
	dedup, ok := unwrap.As[middleware.InboxStore](store)
	if !ok {
		return false, errors.New("throttle: the intake's store has no TryBegin method; pass the router's inbox")
	}
	var outcome inbox.Outcome
	rollBack := errors.New("roll back")
	err := store.UnitOfWork().Do(ctx, func(ctx context.Context) (err error) {
		outcome, err = dedup.TryBegin(ctx, key)
		return cmp.Or(err, rollBack)
	})
	switch {
	case !errors.Is(err, rollBack):
		return false, err
	case outcome == inbox.InFlight:
		return false, fmt.Errorf("throttle: consumer %q has a lease on the message: %w", key.Consumer, inbox.ErrInFlight)
	}
	return outcome == inbox.Duplicate, nil
}
