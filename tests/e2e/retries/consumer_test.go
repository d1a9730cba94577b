//go:build extended

package retries_test

import (
	"testing"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/middleware"
)

func (a *app) startOnInbox(handler string) {
	r := a.newRouter()
	r.AddConsumerHandler(handler, "orders", a.subscriber(), a.handler)
	a.run(r)
}

func TestB4_B12_ServiceNameKeepsTheSubscriberBacklog(t *testing.T) {
	onEngines(t, func(t *testing.T, a *app) {
		a.accept(msg("a"))
		a.tick()
		a.cfg.Service = "shop"
		a.startOnInbox("billing")
		require.Equal(t, []string{"a"}, a.finish())
	}, "postgres")
}

func TestA1_B12_RetryOfTheFormerNameSkipsWhatTheNewNameHasHandled(t *testing.T) {
	onFakeClock(t, func(t *testing.T, a *app) {
		a.postpone("orders", msg("both"), pause)
		a.postpone("orders", msg("left behind"), pause)
		a.addService("shop")
		a.start().send(msg("both"))
		a.stop()

		a.startOnInbox("former-billing")
		a.retry()

		require.Equal(t, []string{"both", "left behind"}, a.finish())
	})
}

// The tables and settings do not show whether "shop" is the first service with a new name, or a second service.
func TestB12_ServiceLeavesTheStoredMessagesOfTheBareName(t *testing.T) {
	onEngines(t, func(t *testing.T, a *app) {
		a.accept(msg("a"))
		a.addService("shop")
		a.start()
		testutil.EventuallyEqual(t, "the warning", 1, func() int {
			return a.log.Count("info", "event=backlog_without_handler")
		}, beforeDeadline)

		a.stop()
		require.Empty(t, a.effects.all())

		a.cfg.Service = ""
		a.start()
		require.Equal(t, []string{"a"}, a.finish())
	}, "sqlite")
}

func TestB7_B12_ReplayReachesTheInboxSubscriber(t *testing.T) {
	for handler, service := range map[string]string{"renamed": "", "billing": "shop"} {
		t.Run(handler, func(t *testing.T) {
			onFakeClock(t, func(t *testing.T, a *app) {
				a.cfg.Service = service
				a.disableRetries()
				a.startOnInbox(handler)
				a.failAccepted(msg("a"))
				require.Equal(t, 1, a.replay())
				require.Equal(t, []string{"a"}, a.finish())
			})
		})
	}
}

func TestA1_B12_SharedRetryKeepsItsConsumer(t *testing.T) {
	onFakeClock(t, func(t *testing.T, a *app) {
		b := a.startPlain("orders", "orders",
			middleware.Attempts(a.store, middleware.AttemptsConfig{Retry: func(*message.Message) middleware.RetryPolicy { return aside }}),
			middleware.Shared(a.store.UnitOfWork(), a.store, middleware.SharedConfig{}))
		a.fail(b, msg("a"))
		a.retry()
		require.Equal(t, []string{"a"}, a.effects.all())
		b.send(msg("a"))
		require.Equal(t, []string{"a"}, a.finish())
	})
}

func TestB1_B12_AcceptRecognizesTheFormerName(t *testing.T) {
	onSQL(t, func(t *testing.T, a *app) {
		a.start().send(keyed("a"))
		a.stop()
		a.tick()
		a.addService("shop")
		a.consumer = "shop/billing"

		a.start()
		require.Equal(t, inboxstore.AlreadyAccepted, a.accept(msg("a")))
		require.Equal(t, inboxstore.AlreadyAccepted, a.accept(keyed("b")))
		require.Equal(t, inboxstore.Accepted, a.accept(msg("c")))

		// The store of another process does not know the former name, so the router has to skip the repeat.
		a.store = inboxstore.New(a.store.UnitOfWork())
		a.accept(msg("a"))
		require.Equal(t, []string{"a", "c"}, a.finish())
	})
}

func TestA1_B12_ReturnToTheBareNameAddsNoEffect(t *testing.T) {
	onEngines(t, func(t *testing.T, a *app) {
		a.postpone("orders", msg("a"), pause)
		a.addService("shop")
		a.start().send(msg("a"))
		a.stop()
		a.recordSwitch("billing")
		a.sub.Consumer = "billing"
		a.start()

		a.retry()
		require.Equal(t, []string{"a"}, a.finish())
	}, "postgres")
}

func TestB6_B12_AddNoPublisherHandlerRetriesAndReplays(t *testing.T) {
	onFakeClock(t, func(t *testing.T, a *app) {
		r := a.newRouter()
		b := newBroker(t)
		r.AddNoPublisherHandler("billing", "orders", b, a.handler)
		a.run(r)
		a.fail(b, msg("retried"))
		a.kill(b, msg("replayed"))

		a.retry()
		require.Equal(t, 1, a.replay())
		require.Equal(t, []string{"retried", "replayed"}, a.finish())
	})
}

func TestB7_PurgeKeepsAKeyOfTheFormerName(t *testing.T) {
	onSQL(t, func(t *testing.T, a *app) {
		a.disableRetries()
		a.start().send(keyed("a"))
		a.stop()
		a.tick()
		a.addService("shop")
		a.consumer = "shop/billing"
		a.fail(a.start(before(a.failIfDown)), keyed("b"))
		a.purge()

		a.replay()
		require.Equal(t, []string{"a"}, a.finish())
	})
}

func TestB7_PurgeKeepsAnIDThatIsStoredUnderTheFormerName(t *testing.T) {
	for service, handler := range map[string]string{"acme/shop": "billing", "shop": "orders/billing"} {
		t.Run(service, func(t *testing.T) {
			onSQL(t, func(t *testing.T, a *app) {
				b := a.startHandler(handler, "orders")
				a.kill(b, msg("dead"))
				a.fail(b, msg("waiting"))
				a.stop()
				a.cfg.Service = service
				a.recordSwitch(service + "/" + handler)
				a.startHandler(handler, "orders").send(msg("dead"), msg("waiting"), msg("purged"))
				a.stop()
				a.recordSwitch(handler)
				a.purge()
				a.sub.Consumer = handler
				a.consumer = handler
				a.startHandler(handler, "orders").send(msg("purged"))
				a.replay()

				a.retry()
				require.Equal(t, []string{"dead", "waiting", "purged", "purged"}, a.finish())
			})
		})
	}
}
