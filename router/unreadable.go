package router

import (
	"cmp"
	"errors"
	"fmt"
	"maps"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/unreadable"
	"github.com/watermill-inbox/watermill-inbox/middleware"
)

// A message that its subscriber's marshaler cannot read fails for good and is kept as a dead row. Its id and idempotency key
// are what the marshaler would make of it, so it has an id of its own there. When it is replayed the marshaler reads it
// again, and the result is handled as if the broker had delivered it.

// metadataUnread has, in such a row, what its subscriber needs to read it again.
const metadataUnread = "watermill_inbox_unread"

// interceptUnreadable fails such messages before the application's middlewares see them. Where nothing keeps them the subscriber is told so.
func (r *Router) interceptUnreadable(next message.HandlerFunc) message.HandlerFunc {
	return func(msg *message.Message) ([]*message.Message, error) {
		b, unread := bindingFrom(msg.Context()), unreadable.Of(msg.Context())
		if unread == nil {
			if stored := delivery.StoredOf(msg); stored != nil && stored.Unreadable != nil {
				return nil, middleware.Permanent(stored.Unreadable)
			}
			return next(msg)
		}
		remedy := "fix the marshaler, then replay the message"
		if !b.inbox && r.cfg.DeadLetter.Topic == "" {
			unread.Refuse()
			remedy = "neither an inbox nor a dead-letter topic keeps it, so it is rejected: it goes to the queue's dead-letter exchange, or is lost without one"
		}
		return nil, unreadable.Error{Err: fmt.Errorf("router: the subscriber's marshaler cannot read the message: %w; %s", unread.Err, remedy)}
	}
}

// markUnreadable notes in the metadata what the subscriber needs to read the message again. It lies between what keeps the dead row, which is to
// have that, and the dead-letter topic, which is not.
func markUnreadable(next message.HandlerFunc) message.HandlerFunc {
	return func(msg *message.Message) ([]*message.Message, error) {
		produced, err := next(msg)
		if err == nil {
			return produced, nil
		}
		if unread := unreadable.Of(msg.Context()); unread != nil {
			original, metadata := &delivery.In(msg.Context()).Original, message.Metadata{}
			maps.Copy(metadata, original.Metadata)
			metadata[metadataUnread] = cmp.Or(unread.Original, "unknown")
			original.Metadata = metadata
		}
		return produced, err
	}
}

// readAgain replaces a replayed unreadable message with the result of the subscriber's current marshaler.
func (b *binding) readAgain(msg *message.Message, stored *delivery.Stored) {
	if stored == nil || msg.Metadata[metadataUnread] == "" {
		return
	}
	reread := b.unread.Reread()
	if reread == nil {
		stored.Unreadable = errors.New("router: the message was kept as it could not be read, and its handler's subscriber cannot read it again; publish it anew")
		return
	}
	defer func() {
		if p := recover(); p != nil {
			stored.Unreadable = fmt.Errorf("router: the subscriber's marshaler panicked: %v", p)
		}
	}()
	again, err := reread(msg.Payload, msg.Metadata[metadataUnread])
	if err != nil {
		stored.Unreadable = fmt.Errorf("router: the subscriber's marshaler still cannot read the message: %w; fix the marshaler, then replay the message", err)
		return
	}
	msg.UUID, msg.Payload, msg.Metadata = again.UUID, again.Payload, again.Metadata
	stored.GeneratedID, stored.Undecorated = true, true // rows of earlier releases lack these flags
}
