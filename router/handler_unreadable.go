package router

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
	"github.com/watermill-inbox/watermill-inbox/middleware"
)

// With an inbox, a message that the subscriber's marshaler cannot decode is stored as dead under a
// generated ID. When an operator replays it, the marshaler runs again. If decoding succeeds, the
// message is handled as if the broker had just delivered it.

// metadataUnread is a metadata key of a dead message that the marshaler could not decode. Its
// value, such as the encoded AMQP headers, lets the subscriber decode the message again on replay.
const metadataUnread = "watermill_inbox_unread"

// checkReadable returns a permanent error for a message that the subscriber's marshaler could
// not decode, so neither the application's middlewares nor the handler see the message.
//
// If neither an inbox nor a dead-letter topic can keep the message, it also tells the subscriber to reject the
// message at the broker. A Kafka record cannot be rejected, and is retried instead.
func (h *handler) checkReadable(msg *message.Message) error {
	unread := delivery.UnreadableIn(msg.Context())
	if unread == nil {
		// decodeAgain sets this error if a replayed message is still unreadable.
		if stored := delivery.StoredOf(msg); stored != nil && stored.DecodeErr != nil {
			return middleware.Permanent(stored.DecodeErr)
		}
		return nil
	}

	remedy := "fix the marshaler, then replay the message from the inbox or republish it from the dead-letter topic"
	if !h.plan.hasInbox && h.plan.onFailure != failTopic {
		unread.Reject()
		remedy = "the handler has no inbox or dead-letter topic, so the message is rejected: it goes to the queue's dead-letter exchange, or is lost if there is none"
		if h.plan.transport.OrdersRecordsByKey {
			remedy = "the handler has no inbox or dead-letter topic, so the message is retried and blocks its key"
		}
	}

	return delivery.UnreadableError{
		Err: fmt.Errorf("router: the subscriber's marshaler cannot read the message: %w; %s", unread.Err, remedy),
	}
}

// markUnreadable adds the metadataUnread key to a message that the marshaler could not decode,
// before the message is stored as dead. A replay uses that key to decode the message again.
func markUnreadable(next message.HandlerFunc) message.HandlerFunc {
	return func(msg *message.Message) ([]*message.Message, error) {
		produced, err := next(msg)
		if err != nil {
			addUnreadMetadata(msg.Context())
		}
		return produced, err
	}
}

// addUnreadMetadata adds the metadataUnread key to the delivery's snapshot, the copy of the message that the inbox
// stores. It is a separate function, because markUnreadable is on the stack while the handler runs, and these variables
// would enlarge the stack of every delivery.
func addUnreadMetadata(ctx context.Context) {
	unread := delivery.UnreadableIn(ctx)
	if unread == nil {
		return
	}

	original := &delivery.FromContext(ctx).Original
	metadata := message.Metadata{}
	maps.Copy(metadata, original.Metadata)
	metadata[metadataUnread] = cmp.Or(unread.Original, "unknown") // decodeAgain ignores an empty value
	original.Metadata = metadata
}

// decodeAgain runs the subscriber's current marshaler on a replayed message that could not be
// decoded when it first arrived. On success it overwrites the ID, payload and metadata of msg, and sets DecodedPayload,
// GeneratedID and Undecorated in stored. On failure it sets stored.DecodeErr, so that the message becomes dead again.
func (h *handler) decodeAgain(msg *message.Message, stored *delivery.Stored) {
	if stored == nil || msg.Metadata[metadataUnread] == "" {
		return
	}

	decode := h.decoder.Load()
	if decode == nil {
		stored.DecodeErr = errors.New("router: the message was stored undecoded, and the handler's current subscriber cannot decode stored messages; publish the message again")
		return
	}

	defer func() {
		if p := recover(); p != nil {
			stored.DecodeErr = fmt.Errorf("router: the subscriber's marshaler panicked: %v", p)
		}
	}()

	decoded, err := (*decode)(msg.Payload, msg.Metadata[metadataUnread])
	if err != nil {
		stored.DecodeErr = fmt.Errorf("router: the subscriber's marshaler still cannot read the message: %w; fix the marshaler, then replay the message", err)
		return
	}

	msg.UUID = decoded.UUID
	msg.Payload = decoded.Payload
	msg.Metadata = decoded.Metadata

	// The message's digest covers the decoded content instead of the undecoded row. These are copies, because a
	// middleware can modify msg. DecodedPayload is not nil even for an empty payload, because nil means that nothing
	// was decoded.
	stored.DecodedPayload = append([]byte{}, decoded.Payload...)
	stored.DecodedMetadata = maps.Clone(decoded.Metadata)

	// The row's ID was generated, so the message must now be deduplicated by its decoded ID, and it has not passed
	// the subscriber decorators yet. Rows written by earlier releases lack these two flags.
	//
	// A reused row is an exception. It stores a message whose ID another message had already used, so its decoded
	// ID would make it a duplicate of that message.
	stored.GeneratedID = !rowformat.IsReused(stored.Key.MessageID)
	stored.Undecorated = true
}
