package accept

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	ident "github.com/watermill-inbox/watermill-inbox/internal/delivery/identity"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// A ConflictLetter is the dead letter of an envelope whose ID belongs to a different message.
type ConflictLetter struct {
	Dead    inbox.Dead
	Details delivery.Details
}

// NewConflictLetter returns the dead letter of e.
func NewConflictLetter(consumer string, e outboxstore.Envelope, cause error) ConflictLetter {
	key := comparedKey(consumer, e)
	msg := copyMessage(e.Message)

	// The generated ID is a hash, so an operator learns the original ID only from the error.
	cause = fmt.Errorf("message %q: %w", msg.UUID, cause)

	return ConflictLetter{
		Dead: inbox.Dead{
			Consumer:       consumer,
			MessageID:      ident.ReusedID(key),
			Tenant:         e.Tenant,
			IdempotencyKey: e.IdempotencyKey,
			Topic:          cmp.Or(e.Topic, consumer),
			Payload:        msg.Payload,
			Metadata:       msg.Metadata,
			Error:          cause.Error(),
			Attempts:       1,
		},
		Details: delivery.Details{
			UUID:          msg.UUID,
			ConflictsWith: msg.UUID,
			Digest:        key.Digest,
			OrderingKey:   e.OrderingKey,
			ContentType:   e.ContentType,
			Source:        e.Source,
			OccurredAt:    e.OccurredAt,
			NoHook:        true,
		},
	}
}

// copyMessage returns a copy that shares neither metadata nor payload with msg.
func copyMessage(msg *message.Message) *message.Message {
	msg = msg.Copy()
	msg.Payload = slices.Clone(msg.Payload)
	return msg
}
