package routertest_test

import (
	"context"
	"database/sql"
	"path/filepath"
	"testing"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/migrate"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/router/routertest"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// newBrokerless returns a rehearsing harness whose inbox replaces the broker. Its handler "billing" passes each order on
// to the handler "shipping", which appends the ID of each run to shipped.
func newBrokerless(t *testing.T) (h *routertest.Harness, shipped *[]string) {
	file := filepath.Join(t.TempDir(), "test.db")
	db, err := sql.Open("sqlite", "file:"+file+"?_txlock=immediate&_pragma=busy_timeout(5000)&_pragma=journal_mode(WAL)")
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, db.Close()) })
	require.NoError(t, migrate.Up(t.Context(), db, dialect.SQLite))

	work := uow.New(uow.SQL(db), dialect.SQLite)
	store := inboxstore.New(work)
	publisher, err := inboxstore.NewPublisher(store, inboxstore.PublisherConfig{
		Consumers: map[string][]string{"orders": {"billing"}, "billed": {"shipping"}},
		Own:       true,
	})
	require.NoError(t, err)

	h = routertest.New(t, router.Config{Strict: true, Inbox: store, Outbox: outboxstore.New(work), Publisher: publisher})
	h.Rehearse()

	subscriberOf := func(consumer string) message.Subscriber {
		subscriber, err := inboxstore.NewSubscriber(store, inboxstore.SubscriberConfig{Consumer: consumer})
		require.NoError(t, err)
		return subscriber
	}

	shipped = new([]string)
	h.Router.AddHandler("billing", "orders", subscriberOf("billing"), "billed", nil, func(m *message.Message) ([]*message.Message, error) {
		return message.Messages{newOrder("billed-" + m.UUID)}, nil
	})
	h.Router.AddConsumerHandler("shipping", "billed", subscriberOf("shipping"), func(m *message.Message) error {
		*shipped = append(*shipped, m.UUID)
		return nil
	})

	return h, shipped
}

func TestInboxReplacesTheBroker(t *testing.T) {
	bothRuns := []string{"billed-1", "billed-1"}

	t.Run("outbox message", func(t *testing.T) {
		h, shipped := newBrokerless(t)

		require.NoError(t, h.Work.Do(t.Context(), func(ctx context.Context) error {
			return h.Outbox.Stage(ctx, "orders", newOrder("1"))
		}))
		require.NoError(t, h.Advance(0))

		require.Equal(t, bothRuns, *shipped)
		require.Len(t, h.Published("orders"), 1)
		require.Len(t, h.Published("billed"), 1)
	})

	t.Run("Deliver", func(t *testing.T) {
		h, shipped := newBrokerless(t)

		require.NoError(t, h.Deliver("orders", newOrder("1"), newOrder("1")))
		require.ErrorIs(t, h.Deliver("orders", message.NewMessage("1", []byte("changed"))), outboxstore.ErrConflict)

		require.Equal(t, bothRuns, *shipped)
		require.Empty(t, h.Published("orders"))
	})
}
