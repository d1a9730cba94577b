package inboxstore_test

import (
	"context"
	"testing"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/testdb"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// The publisher accepts a message for every consumer of its topic, in the message's transaction. It
// begins a transaction only if Own is set. A topic without consumers is an error, because the message
// would be lost.
func TestB2_PublisherAcceptsForTheConsumersOfATopic(t *testing.T) {
	work := testdb.New(t).Work
	store := inboxstore.New(work)
	cfg := inboxstore.PublisherConfig{Consumers: map[string][]string{"orders": {"billing", "audit"}}}
	strict, err := inboxstore.NewPublisher(store, cfg)
	require.NoError(t, err)

	cfg.Own = true
	own, err := inboxstore.NewPublisher(store, cfg)
	require.NoError(t, err)

	t.Run("a transaction is required without Own", func(t *testing.T) {
		require.ErrorIs(t, strict.Publish("orders", message.NewMessage("a", nil)), uow.ErrNoTransaction)
	})

	t.Run("a topic needs a consumer", func(t *testing.T) {
		require.ErrorContains(t, own.Publish("nobody's", message.NewMessage("a", nil)), "has no consumer")
	})

	t.Run("each consumer gets each message once", func(t *testing.T) {
		require.NoError(t, work.Do(t.Context(), func(ctx context.Context) error {
			return strict.Publish("orders", message.NewMessageWithContext(ctx, "a", []byte("1")))
		}))
		require.NoError(t, own.Publish("orders", message.NewMessage("a", []byte("1")), message.NewMessage("b", nil)))
		require.ErrorIs(t, own.Publish("orders", message.NewMessage("a", []byte("2"))), outboxstore.ErrConflict)

		for _, consumer := range []string{"billing", "audit"} {
			stored, err := store.Stored(t.Context(), consumer)
			require.NoError(t, err)
			require.Equal(t, inboxstore.Stored{Accepted: 2}, stored)
		}
	})
}
