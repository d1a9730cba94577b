//go:build extended

package control_test

import (
	"context"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/ThreeDotsLabs/watermill/pubsub/gochannel"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/router"
)

func TestF1_AddingServiceKeepsAPause(t *testing.T) {
	onSQL(t, func(t *testing.T, s stores) {
		var runs pauseRuns
		broker := newPauseBroker(1)
		start := func(cfg router.Config) pauseRouter {
			cfg.Inbox = s.inbox
			return startPauseRouterWith(t, cfg, func(r *router.Router) {
				r.AddConsumerHandler("billing", "orders", broker, runs.handle)
				r.AddConsumerHandler("shipping", "parcels", newPauseBroker(1), runs.handle)
			})
		}

		_, err := s.inbox.Pause(t.Context(), inbox.Pause{Name: "billing", By: "alice", Reason: "the provider is down"})
		require.NoError(t, err)
		broker.Send("a")
		r := start(router.Config{Service: "shop"})

		testutil.EventuallyEqual(t, "the ack", 1, broker.Acks)
		require.Empty(t, runs.list())
		require.Equal(t, 1, r.logged("former_consumer_paused"))
		require.Equal(t, []string{"billing", "shop/billing"}, pausedNames(t, s.inbox))

		list, err := s.inbox.Pauses(t.Context())
		require.NoError(t, err)
		require.Equal(t, []string{"alice", "the provider is down"}, []string{list[1].By, list[1].Reason})

		changed, err := s.inbox.Resume(t.Context(), "shop/billing")
		require.NoError(t, err)
		require.True(t, changed)

		runs.await(t, 1)
		r.stop()

		// The remaining pause may be another service's. It affects neither a restart nor a new service.
		for i, cfg := range []router.Config{{Service: "shop"}, {Service: "statistics", NewService: true}} {
			broker = newPauseBroker(1)
			broker.Send("b")
			r = start(cfg)
			runs.await(t, 2+i)
			r.stop()
		}

		require.Equal(t, []string{"billing"}, pausedNames(t, s.inbox))
	})
}

// A handler on a GoChannel receives messages while the other handlers are still subscribing.
func TestF1_AddingServiceKeepsAPauseDuringStartup(t *testing.T) {
	for _, enabled := range []router.Switch{router.On, router.Off} {
		onFakeClock(t, func(t *testing.T, s stores) {
			var runs pauseRuns
			channel := gochannel.NewGoChannel(gochannel.Config{Persistent: true}, nil)
			require.NoError(t, channel.Publish("orders", message.NewMessage("a", nil)))
			pauseBilling(t, s)

			startPauseRouterWith(t, router.Config{Inbox: s.inbox, Service: "shop", EnableInbox: enabled}, func(r *router.Router) {
				r.AddConsumerHandler("billing", "orders", channel, runs.handle)
				for _, name := range pauseIDs(10) { // Watermill starts the handlers in random order
					slow := fake.BeforeSubscribe(channel, func(context.Context) { time.Sleep(time.Second) })
					r.AddConsumerHandler(name, name, slow, runs.handle)
				}
			})

			time.Sleep(time.Minute)
			require.Empty(t, runs.list())

			_, err := s.inbox.Resume(t.Context(), "shop/billing")
			require.NoError(t, err)
			runs.await(t, 1)
		})
	}
}
