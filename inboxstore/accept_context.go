package inboxstore

import (
	"context"
	"slices"

	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/output"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// withContextDelay prepares envelopes for validation. A delay can be set on the context of the Accept call, but the
// validation sees only each message's context. withContextDelay therefore gives ctx to a copy of each message that has
// no delay itself, so that an invalid delay is rejected before any inbox row is inserted. It does not modify its
// arguments.
func withContextDelay(ctx context.Context, envelopes []outboxstore.Envelope) []outboxstore.Envelope {
	if _, ok := output.Delay(ctx); !ok {
		return envelopes
	}

	envelopes = slices.Clone(envelopes)
	for i, e := range envelopes {
		if e.Message == nil {
			continue // the validation rejects this envelope
		}

		if _, hasDelay := output.Delay(e.Message.Context()); !hasDelay {
			msg := e.Message.Copy()
			msg.SetContext(ctx)

			// A message that was built from a stored row has that row's options, such as its due time, in its context.
			// The copy has another context, so they are set again.
			delivery.SetRowOptions(msg, delivery.RowOptionsOf(e.Message))
			envelopes[i].Message = msg
		}
	}

	return envelopes
}
