//go:build extended

package paths_test

import (
	"context"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

var rejectedBeforeTenant = scenario{
	name:  "B14 middleware rejects a duplicate before it has provided the tenant",
	needs: provisionalKey,
	given: all(processedEarlier, tenantFromMiddleware, skipHandler(middleware.Permanent(errUnavailable))),
	want:  outcome{states: "a dead"},
}

// processedEarlier records a message with the tenant and idempotency key of "a", as an earlier process would have.
func processedEarlier(c *cell) {
	work := uow.New(c.db.Beginner, c.db.Dialect)
	original := inbox.Key{Consumer: consumer, MessageID: "original", Tenant: tenant, IdempotencyKey: "key-a"}

	err := work.Do(c.t.Context(), func(ctx context.Context) error {
		_, err := inboxstore.New(work).TryBegin(ctx, original)
		return err
	})
	require.NoError(c.t, err)
}

// tenantFromMiddleware makes the tenant of "a" unavailable until a middleware has authenticated the message.
func tenantFromMiddleware(c *cell) {
	plain := c.subscriber.IdempotencyKey
	c.subscriber.IdempotencyKey = func(msg *message.Message) (string, string) {
		if idOf(msg) == "a" && msg.Metadata.Get("authenticated") == "" {
			return "", msg.Metadata.Get("key")
		}
		return plain(msg)
	}
}
