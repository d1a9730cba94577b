package inboxstore

import (
	"context"
	"fmt"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
)

// rejectOwnMessages returns an error if the handler of ctx accepts, for its own consumer, the ID or the idempotency key
// of the message that it is handling. The inbox would never deliver that message.
func rejectOwnMessages(ctx context.Context, envelopes []Envelope) error {
	for i, e := range envelopes {
		if e.Message == nil {
			continue // the validation rejects this envelope
		}

		key := inbox.Key{Consumer: e.Consumer, MessageID: e.Message.UUID, Tenant: e.Tenant, IdempotencyKey: e.IdempotencyKey}
		if err := delivery.CheckAccepted(ctx, key); err != nil {
			return fmt.Errorf("inboxstore: envelope %d: %w", i, err)
		}
	}

	return nil
}
