package outboxstore

import (
	"context"
	"slices"

	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
)

// withInheritedTenants gives each envelope without a tenant the tenant of the incoming message that is being handled,
// so that an erasure of that tenant also finds the handler's outgoing messages. It returns a copy if it changes
// anything.
//
// An envelope with an idempotency key inherits no tenant. Keys are unique per tenant, so adding one would change which
// messages are its duplicates.
func withInheritedTenants(ctx context.Context, envelopes []Envelope) []Envelope {
	cloned := false
	for i := range envelopes {
		if envelopes[i].Tenant != "" || envelopes[i].IdempotencyKey != "" {
			continue
		}

		tenant := delivery.InheritedTenant(ctx, envelopes[i].Message)
		if tenant == "" {
			continue
		}

		if !cloned {
			envelopes = slices.Clone(envelopes)
			cloned = true
		}

		envelopes[i].Tenant = tenant
	}

	return envelopes
}
