package dedup

import (
	"context"

	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/inboxtx"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
)

// This file finds out whether a consumer's idempotency keys have tenants. Only a message that dies in a middleware, with
// a key but no tenant, needs to know that.

// HasTenantKeys implements identity.TenantKeyCheck. It includes the rows of the consumer's former name.
func (s *Table) HasTenantKeys(ctx context.Context, consumer string) (bool, error) {
	names := []string{consumer, rowformat.DeadHookConsumer(consumer)}
	if former, ok := s.formerNamesWithRows.Load(consumer); ok {
		names = append(names, former.(string))
	}
	if former, ok := s.formerNamesWithHooks.Load(consumer); ok {
		names = append(names, rowformat.DeadHookConsumer(former.(string)))
	}

	for _, name := range names {
		var found int
		if err := inboxtx.PeekRow(ctx, s.db, "has_tenant_keys", []any{name}, &found); err != nil {
			return false, inboxtx.Wrap("look for idempotency keys with tenants", err)
		}
		if found != 0 {
			return true, nil
		}
	}

	return false, nil
}
