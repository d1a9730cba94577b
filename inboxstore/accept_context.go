package inboxstore

import (
	"context"
	"slices"

	"github.com/watermill-inbox/watermill-inbox/internal/consume/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/consume/output"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// withDelayOf returns the envelopes with the delay of ctx in their messages' contexts, so that it is
// validated before the inbox rows are inserted. It does not modify its arguments.
func withDelayOf(ctx context.Context, envelopes []outboxstore.Envelope) []outboxstore.Envelope {
	if _, ok := output.Delay(ctx); !ok {
		return envelopes
	}

	envelopes = slices.Clone(envelopes)
	for i, e := range envelopes {
		if e.Message == nil {
			continue
		}

		if _, own := output.Delay(e.Message.Context()); !own {
			msg := e.Message.Copy()
			msg.SetContext(ctx)
			delivery.SetRowOptions(msg, delivery.RowOptionsOf(e.Message))
			envelopes[i].Message = msg
		}
	}

	return envelopes
}

// withTenants returns the envelopes with the tenants that they inherit from a handler's message. A
// [Store] does not need it, because its queue inserts the inbox rows too.
func withTenants(ctx context.Context, envelopes []Envelope) []Envelope {
	envelopes = slices.Clone(envelopes)
	for i, e := range envelopes {
		if e.Tenant == "" && e.IdempotencyKey == "" {
			envelopes[i].Tenant = delivery.InheritedTenant(ctx, e.Message)
		}
	}
	return envelopes
}
