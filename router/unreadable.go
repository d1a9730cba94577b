package router

import (
	"cmp"
	"errors"
	"fmt"
	"maps"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/middleware"
)

// A message that the marshaler cannot decode fails permanently and is stored as dead under a
// generated ID. A replay decodes it again, and the result is handled like a delivery from the
// broker.

// metadataUnread is the metadata key for the data that the subscriber needs to decode the message
// again.
const metadataUnread = "watermill_inbox_unread"

// rejectUnreadable fails an unreadable message before the application's middlewares see it.
func (h *handler) rejectUnreadable(next message.HandlerFunc) message.HandlerFunc {
	return func(msg *message.Message) ([]*message.Message, error) {
		unread := delivery.UnreadableIn(msg.Context())
		if unread == nil {
			if stored := delivery.StoredOf(msg); stored != nil && stored.Unreadable != nil {
				return nil, middleware.Permanent(stored.Unreadable)
			}
			return next(msg)
		}
		remedy := "fix the marshaler, then replay the message"
		if !h.plan.inbox && h.plan.onFailure != failTopic {
			unread.Reject()
			remedy = "the handler has no inbox or dead-letter topic, so the message is rejected: it goes to the queue's dead-letter exchange, or is lost if there is none"
		}
		return nil, delivery.UnreadableError{Err: fmt.Errorf("router: the subscriber's marshaler cannot read the message: %w; %s", unread.Err, remedy)}
	}
}

// markUnreadable adds metadataUnread to the message that is stored as dead.
func markUnreadable(next message.HandlerFunc) message.HandlerFunc {
	return func(msg *message.Message) ([]*message.Message, error) {
		produced, err := next(msg)
		if err == nil {
			return produced, nil
		}
		if unread := delivery.UnreadableIn(msg.Context()); unread != nil {
			original, metadata := &delivery.In(msg.Context()).Original, message.Metadata{}
			maps.Copy(metadata, original.Metadata)
			metadata[metadataUnread] = cmp.Or(unread.Original, "unknown")
			original.Metadata = metadata
		}
		return produced, err
	}
}

// decodeAgain replaces a replayed unreadable message with the result of the subscriber's current
// marshaler.
func (h *handler) decodeAgain(msg *message.Message, stored *delivery.Stored) {
	if stored == nil || msg.Metadata[metadataUnread] == "" {
		return
	}
	decode := h.decode.Load()
	if decode == nil {
		stored.Unreadable = errors.New("router: the message was stored undecoded, and the handler's current subscriber cannot decode stored messages; publish the message again")
		return
	}
	defer func() {
		if p := recover(); p != nil {
			stored.Unreadable = fmt.Errorf("router: the subscriber's marshaler panicked: %v", p)
		}
	}()
	again, err := (*decode)(msg.Payload, msg.Metadata[metadataUnread])
	if err != nil {
		stored.Unreadable = fmt.Errorf("router: the subscriber's marshaler still cannot read the message: %w; fix the marshaler, then replay the message", err)
		return
	}
	msg.UUID, msg.Payload, msg.Metadata = again.UUID, again.Payload, again.Metadata
	stored.GeneratedID, stored.Undecorated = true, true // rows written by earlier releases lack these flags
}
