package router_test

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/ThreeDotsLabs/watermill/pubsub/gochannel"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/testlog"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/testdb"
)

// newBillingRouter returns a router with the handler "billing", and its log. The logger has no warning level, so
// warnings appear at error level.
func newBillingRouter(t *testing.T, cfg router.Config, subscriber message.Subscriber) (*router.Router, *testlog.Logger) {
	t.Helper()

	log := testlog.New()
	r, err := router.New(cfg, log)
	require.NoError(t, err)

	r.AddConsumerHandler("billing", "orders", subscriber, doNothing)
	return r, log
}

// startupLog starts a router with the handler "billing", and returns its log. The test fails if the router does not
// start.
func startupLog(t *testing.T, cfg router.Config, subscriber message.Subscriber) *testlog.Logger {
	t.Helper()

	r, log := newBillingRouter(t, cfg, subscriber)
	testutil.Run(t, r)
	testutil.EventuallyNoError(t, "the router is ready", func() error { return r.Ready(t.Context()) })

	return log
}

// strictStartupLog is like startupLog, under Config.Strict.
func strictStartupLog(t *testing.T, cfg router.Config, subscriber message.Subscriber) *testlog.Logger {
	t.Helper()

	cfg.Strict = true
	return startupLog(t, cfg, subscriber)
}

// startupError returns the error of a router with the handler "billing". The test fails if the router starts.
func startupError(t *testing.T, cfg router.Config, subscriber message.Subscriber) error {
	t.Helper()

	r, _ := newBillingRouter(t, cfg, subscriber)
	return (&bench{Router: r}).failedStartup(t)
}

func configWithInbox(t *testing.T) router.Config {
	return router.Config{Inbox: inboxstore.New(testdb.New(t).Work)}
}

// loggingSubscriber is an application's wrapper.
type loggingSubscriber struct{ message.Subscriber }

func TestA27_BrokersHandlerNeedsAnInbox(t *testing.T) {
	const event = "event=inbox_missing_for_broker"

	t.Run("rejected", func(t *testing.T) {
		err := startupError(t, router.Config{UnitOfWork: testdb.New(t).Work}, make(fake.Subscriber))

		assert.ErrorContains(t, err, "rejects inbox_missing_for_broker")
	})

	t.Run("can be accepted", func(t *testing.T) {
		cfg := router.Config{UnitOfWork: testdb.New(t).Work, AcceptWarnings: []string{"inbox_missing_for_broker"}}

		log := strictStartupLog(t, cfg, make(fake.Subscriber))

		assert.False(t, log.Has("error"), log)
		assert.True(t, log.Has("info", event, "accepted=true"), log)
	})

	for name, test := range map[string]struct {
		cfg        router.Config
		subscriber message.Subscriber
	}{
		"with an inbox": {
			cfg:        configWithInbox(t),
			subscriber: make(fake.Subscriber),
		},
		"on a GoChannel": {
			cfg:        router.Config{UnitOfWork: testdb.New(t).Work},
			subscriber: gochannel.NewGoChannel(gochannel.Config{}, nil),
		},
		"if the router turns the inbox off": {
			cfg:        router.Config{UnitOfWork: testdb.New(t).Work, EnableInbox: router.Off},
			subscriber: make(fake.Subscriber),
		},
		"if the subscriber turns the inbox off": {
			cfg:        router.Config{UnitOfWork: testdb.New(t).Work},
			subscriber: router.Configure(make(fake.Subscriber), router.SubscriberConfig{EnableInbox: router.Off}),
		},
	} {
		t.Run("silent "+name, func(t *testing.T) {
			log := strictStartupLog(t, test.cfg, test.subscriber)

			assert.NotContains(t, log.String(), event)
		})
	}
}

func TestA27_NestedConfigureMustNotDiscardSettings(t *testing.T) {
	const event = "event=configure_discards_settings"

	orderKey := func(msg *message.Message) (tenant, key string) { return "", msg.Metadata.Get("order") }
	keyed := router.SubscriberConfig{IdempotencyKey: orderKey}
	leased := router.SubscriberConfig{Mode: router.Leased}
	keyedAndLeased := router.SubscriberConfig{IdempotencyKey: orderKey, Mode: router.Leased}

	// nested lists the innermost settings first.
	nested := func(configs ...router.SubscriberConfig) message.Subscriber {
		var subscriber message.Subscriber = make(fake.Subscriber)
		for _, cfg := range configs {
			subscriber = router.Configure(subscriber, cfg)
		}
		return subscriber
	}

	for name, test := range map[string]struct {
		subscriber message.Subscriber
		discarded  string
	}{
		"directly":         {subscriber: nested(keyed, leased), discarded: "IdempotencyKey"},
		"through Parallel": {subscriber: router.Configure(router.Parallel(nested(keyed), 2), leased), discarded: "IdempotencyKey"},
		"through a wrapper": {
			subscriber: router.Configure(loggingSubscriber{nested(keyed)}, leased),
			discarded:  "IdempotencyKey",
		},
		"in three calls": {
			subscriber: nested(keyedAndLeased, keyed, router.SubscriberConfig{}),
			discarded:  "IdempotencyKey, Mode",
		},
		"within Retry": {
			subscriber: nested(
				router.SubscriberConfig{Retry: router.Retry{Tries: 2}},
				router.SubscriberConfig{Retry: router.Retry{MaxAttempts: 1}},
			),
			discarded: "Retry.Tries",
		},
	} {
		t.Run("rejected "+name, func(t *testing.T) {
			err := startupError(t, configWithInbox(t), test.subscriber)

			assert.ErrorContains(t, err, "rejects configure_discards_settings")
			assert.ErrorContains(t, err, `settings="`+test.discarded+`"`)
		})
	}

	t.Run("can be accepted", func(t *testing.T) {
		accepting := router.SubscriberConfig{AcceptWarnings: []string{"configure_discards_settings"}}

		log := strictStartupLog(t, configWithInbox(t), nested(keyed, accepting))

		assert.False(t, log.Has("error"), log)
		assert.True(t, log.Has("info", event, "accepted=true"), log)
	})

	for name, subscriber := range map[string]message.Subscriber{
		"with one call":                     nested(keyed),
		"with one call inside Parallel":     router.Parallel(nested(keyed), 2),
		"if the inner call sets nothing":    nested(router.SubscriberConfig{}, keyed),
		"if the outer call repeats a field": nested(keyed, keyedAndLeased),
		"if the outer call changes a field": nested(router.SubscriberConfig{Batch: 10}, router.SubscriberConfig{Batch: 1}),
	} {
		t.Run("silent "+name, func(t *testing.T) {
			log := strictStartupLog(t, configWithInbox(t), subscriber)

			assert.NotContains(t, log.String(), event)
		})
	}
}

func TestA27_FanOutIsRejectedWithAnInbox(t *testing.T) {
	const event = "event=fanout_acks_early"

	newFanOut := func(t *testing.T) message.Subscriber {
		fanOut, err := gochannel.NewFanOut(make(fake.Subscriber), nil)
		require.NoError(t, err)
		return fanOut
	}

	t.Run("rejected", func(t *testing.T) {
		err := startupError(t, configWithInbox(t), newFanOut(t))

		assert.ErrorContains(t, err, "rejects fanout_acks_early")
	})

	t.Run("rejected through a wrapper", func(t *testing.T) {
		err := startupError(t, configWithInbox(t), loggingSubscriber{newFanOut(t)})

		assert.ErrorContains(t, err, "rejects fanout_acks_early")
	})

	t.Run("only logged without an inbox", func(t *testing.T) {
		cfg := router.Config{UnitOfWork: testdb.New(t).Work, EnableInbox: router.Off}

		log := strictStartupLog(t, cfg, newFanOut(t))

		assert.Equal(t, 1, log.Count("error", event, "consumer=billing"), log)
	})

	t.Run("can be accepted", func(t *testing.T) {
		accepting := router.SubscriberConfig{AcceptWarnings: []string{"fanout_acks_early"}}

		log := strictStartupLog(t, configWithInbox(t), router.Configure(newFanOut(t), accepting))

		assert.False(t, log.Has("error"), log)
		assert.True(t, log.Has("info", event, "accepted=true"), log)
	})

	t.Run("silent on a GoChannel", func(t *testing.T) {
		log := strictStartupLog(t, configWithInbox(t), gochannel.NewGoChannel(gochannel.Config{}, nil))

		assert.NotContains(t, log.String(), event)
	})
}

func TestA27_OnlyStrictRejectsACaution(t *testing.T) {
	subscriber := router.Configure(make(fake.Subscriber), withoutInbox)
	cfg := configWithInbox(t)

	log := startupLog(t, cfg, subscriber)
	assert.Equal(t, 1, log.Count("error", "event=inbox_off_for_broker"), log)

	cfg.Strict = true
	assert.ErrorContains(t, startupError(t, cfg, subscriber), "Config.Strict rejects inbox_off_for_broker")
}

func TestA27_DeadHookNeedsAnInbox(t *testing.T) {
	hook := func(context.Context, inbox.Dead) error { return nil }

	t.Run("the subscriber's hook is rejected", func(t *testing.T) {
		subscriber := router.Configure(make(fake.Subscriber), router.SubscriberConfig{EnableInbox: router.Off, OnDead: hook})

		assert.ErrorContains(t, startupError(t, configWithInbox(t), subscriber), "watermill-inbox rejects dead_hook_skipped")
	})

	t.Run("the router's hook exempts a handler without an inbox", func(t *testing.T) {
		cfg := configWithInbox(t)
		cfg.OnDead = hook

		log := startupLog(t, cfg, router.Configure(make(fake.Subscriber), withoutInbox))

		assert.True(t, log.Has("error", "event=dead_hook_skipped"), log)
	})
}

// blockedSubscriber waits in Subscribe until its context is canceled, like a client whose broker does not answer.
//
// It does not block the first handler to subscribe. The router checks the remaining handlers early only for a handler
// that has already subscribed, so it would wait for the broker indefinitely.
func blockedSubscriber(routerLog *testlog.Logger) fake.SubscriberFunc {
	return func(ctx context.Context, topic string) (<-chan *message.Message, error) {
		isFirst := routerLog.Count("debug", "Subscribing to topic") == 1
		if isFirst {
			return make(fake.Subscriber).Subscribe(ctx, topic)
		}

		<-ctx.Done()
		return nil, ctx.Err()
	}
}

func passOn(next message.HandlerFunc) message.HandlerFunc { return next }

func TestA27_SlowSubscriptionDoesNotLetARejectedRouterHandle(t *testing.T) {
	for event, add := range map[string]func(*bench){
		"retry_pauses_ignored": func(b *bench) {
			b.AddConsumerHandler("billing", "orders", router.Configure(blockedSubscriber(b.log), ignoredPauses), doNothing)
		},
		"middleware_misses_output": func(b *bench) {
			b.AddHandler("billing", "orders", blockedSubscriber(b.log), "out", nil, message.PassthroughHandler).AddMiddleware(passOn)
		},
		"publisher_decorator_unused": func(b *bench) {
			b.AddPublisherDecorators(message.MessageTransformPublisherDecorator(func(*message.Message) {}))
			slow := fake.BeforeSubscribe(make(fake.Subscriber), func(context.Context) { time.Sleep(5 * time.Second) })
			b.AddHandler("billing", "orders", slow, "out", nil, message.PassthroughHandler)
		},
	} {
		t.Run(event, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				local := gochannel.NewGoChannel(gochannel.Config{Persistent: true}, nil)
				require.NoError(t, local.Publish("prices", message.NewMessage("1", nil)))

				// Watermill starts the handlers in random order, so most runs start some of these before the slow one.
				b := newBench(t)
				for i := range 20 {
					b.AddConsumerHandler(fmt.Sprint("cache-", i), "prices", local, func(*message.Message) error {
						t.Error("a handler ran")
						return nil
					})
				}
				add(b)

				require.ErrorContains(t, b.failedStartup(t), "rejects "+event)
			})
		})
	}
}

func TestA27_RejectedHandlerOfTheEmbeddedRouterFailsLiveness(t *testing.T) {
	b := newBench(t)
	b.AddConsumerHandler("first", "a", b.subscriber(), doNothing)
	testutil.Run(t, b)

	embedded := b.Router.Router
	addRejected := func(name string) {
		handler := embedded.AddNoPublisherHandler(name, "b", router.Configure(b.subscriber(), ignoredPauses), doNothing)
		require.NoError(t, embedded.RunHandlers(t.Context()))
		require.ErrorContains(t, b.Live(), "retry_pauses_ignored")
		testutil.Receive(t, "the handler to stop", handler.Stopped())
	}

	addRejected("corrected")
	embedded.AddNoPublisherHandler("corrected", "b", b.subscriber(), doNothing)
	require.NoError(t, embedded.RunHandlers(t.Context()))
	require.NoError(t, b.Live(), "the handler runs")

	addRejected("abandoned")
	require.ErrorContains(t, b.RunHandlers(t.Context()), "retry_pauses_ignored")
	require.NoError(t, b.Live(), "the application has received the error")
}

func TestA14_InboxSubscriberHasOnlyTheKeyFunctionsOfItsBrokersHandler(t *testing.T) {
	keyed := router.SubscriberConfig{IdempotencyKey: func(*message.Message) (tenant, key string) { return "", "payment" }}
	addPair := func(b *bench, onBroker router.SubscriberConfig) {
		stored, err := inboxstore.NewSubscriber(b.inbox, inboxstore.SubscriberConfig{Consumer: "billing"})
		require.NoError(t, err)

		b.AddConsumerHandler("billing", "new", router.Configure(b.subscriber(), onBroker), doNothing)
		b.AddConsumerHandler("old", "old", router.Configure(stored, keyed), doNothing)
	}

	t.Run("another function is rejected", func(t *testing.T) {
		b := newBench(t)
		addPair(b, router.SubscriberConfig{})

		require.ErrorContains(t, b.failedStartup(t), "no effect on an inbox subscriber")
	})

	t.Run("a late pair starts in any order", func(t *testing.T) {
		work := testdb.New(t).Work
		for range 40 {
			b := newBenchOn(t, work)
			b.AddConsumerHandler("first", "a", b.subscriber(), doNothing)
			stop := testutil.Run(t, b)
			addPair(b, keyed)

			require.NoError(t, b.RunHandlers(t.Context()))
			stop()
		}
	})
}
