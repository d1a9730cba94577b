package outboxstore

import (
	"context"

	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
)

// rejectOwnMessages returns an error if the handler of ctx sends the message that it is handling back to itself. Its
// inbox would never deliver that message.
func rejectOwnMessages(ctx context.Context, envelopes []Envelope) error {
	for i := range envelopes {
		if err := delivery.CheckPublished(ctx, envelopes[i].Topic, envelopes[i].Message); err != nil {
			return wrap("append", err)
		}
	}
	return nil
}
