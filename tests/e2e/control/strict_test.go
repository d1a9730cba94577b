//go:build extended

package control_test

import (
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/ThreeDotsLabs/watermill/pubsub/gochannel"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

func controlsConfig(work *uow.UnitOfWork) router.Config {
	return router.Config{
		Inbox: inboxstore.New(work), Outbox: outboxstore.New(work), EnableInbox: router.On, Service: "shop",
		Recurring: []router.Recurring{{Name: "report", Cron: "0 0 1 1 *", Topic: "reports", CatchUp: 1}},
		Accepted:  inboxstore.SubscriberConfig{Poll: 20 * time.Millisecond},
	}
}

func TestStrictKeepsAMessageWithAReusedID(t *testing.T) {
	t.Parallel()

	for _, engine := range []string{"postgres", "mariadb"} {
		t.Run(engine, func(t *testing.T) {
			t.Parallel()

			cfg := controlsConfig(storesOf(databases.Borrow(t, engine)).work)
			r, err := router.New(cfg, nil)
			require.NoError(t, err)
			broker := gochannel.NewGoChannel(gochannel.Config{BlockPublishUntilSubscriberAck: true}, nil)
			handled := make(chan string, 10)
			r.AddConsumerHandler("billing", "orders", broker, func(msg *message.Message) error { handled <- string(msg.Payload); return nil })
			stop := runUntilCanceled(t, r)

			publish := func() {
				for _, payload := range []string{"1", "2", "2", "1"} {
					require.NoError(t, broker.Publish("orders", message.NewMessage("id", []byte(payload))))
				}
			}

			publish()
			store := cfg.Inbox.(*inboxstore.Store)
			dead, err := store.ListDead(t.Context(), inboxstore.DeadFilter{Consumer: "shop/billing"})
			require.NoError(t, err)
			require.Len(t, dead, 1)

			_, err = store.ReplayDead(t.Context(), dead[0].Seq)
			require.NoError(t, err)
			testutil.EventuallyEqual(t, "the handling of the replay", 2, func() int { return len(handled) })

			publish()
			stop()
			require.Equal(t, []string{"1", "2"}, []string{<-handled, <-handled})
			require.Empty(t, handled)

			dead, err = store.ListDead(t.Context(), inboxstore.DeadFilter{})
			require.NoError(t, err)
			require.Empty(t, dead)
		})
	}
}
