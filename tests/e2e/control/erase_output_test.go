//go:build extended

package control_test

import (
	"context"
	"testing"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/storeapi"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/erasure"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// The CLI and the console reach a handler's output, its copy at the next consumer, and the jobs that it has accepted.
func TestF5_ErasureIncludesOutputWithAnInheritedTenant(t *testing.T) {
	onSQL(t, func(t *testing.T, s stores) {
		f := newInboxFixture(t, s)
		outbox := s.outbox.(interface {
			erasure.Store
			Append(context.Context, ...outboxstore.Envelope) ([]outboxstore.Result, error)
		})

		handle := middleware.UnitOfWork(s.work, middleware.UnitOfWorkConfig{})(middleware.Inbox(f.store, middleware.InboxConfig{
			Consumer:       func(*message.Message) string { return "shop" },
			IdempotencyKey: func(msg *message.Message) (tenant, key string) { return msg.UUID, "" },
		})(func(msg *message.Message) ([]*message.Message, error) {
			out := outboxstore.Envelope{Topic: "orders", Message: message.NewMessage(msg.UUID+" output", []byte(f.secret))}
			if _, err := outbox.Append(msg.Context(), out); err != nil {
				return nil, err
			}
			job := outboxstore.Envelope{Message: message.NewMessage(msg.UUID+" job", []byte(f.secret))}
			_, err := f.store.Accept(msg.Context(), inboxstore.Envelope{Consumer: "jobs", Envelope: job})
			return nil, err
		}))

		f.tenant = "" // the broker does not transmit the tenant
		for _, tenant := range []string{"acme", "other"} {
			_, err := handle(message.NewMessageWithContext(t.Context(), tenant, nil))
			require.NoError(t, err)
			f.bury(tenant + " output")
		}

		r := storeapi.Erase(t.Context(), f.store, outbox, inbox.Erasure{Tenant: "acme"})
		require.NoError(t, r.Err())
		require.Empty(t, r.Unverified)

		for table, others := range map[string]int{"inbox_stored": 2, "outbox_messages": 1} {
			require.Zero(t, f.count(table+" WHERE length(payload) > 0 AND message_id LIKE 'acme%'"), table)
			require.Equal(t, others, f.count(table+" WHERE length(payload) > 0"), table)
		}
	})
}
