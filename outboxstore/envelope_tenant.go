package outboxstore

import (
	"context"
	"slices"

	"github.com/watermill-inbox/watermill-inbox/internal/consume/delivery"
)

// withTenants returns the envelopes with the tenants that they inherit from a handler's message. It
// does not modify its arguments. An envelope with an idempotency key inherits none, because the tenant
// would change which messages are its duplicates.
func withTenants(ctx context.Context, envelopes []Envelope) []Envelope {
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
