package router_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"
	sdkmetric "go.opentelemetry.io/otel/sdk/metric"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/router"
)

// inCell runs test in a subtest for each kind of subscriber.
func inCell(t *testing.T, kinds []subscriberKind, test func(*testing.T, *settingsCell)) {
	for _, kind := range kinds {
		t.Run(string(kind), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { test(t, newSettingsCell(t, kind)) })
		})
	}
}

func (b *bench) inboxSubscriber(t *testing.T, consumer string) message.Subscriber {
	stored, err := inboxstore.NewSubscriber(b.inbox, inboxstore.SubscriberConfig{Consumer: consumer})
	require.NoError(t, err)
	return stored
}

func payloadAsKey(msg *message.Message) (tenant, key string) { return "", string(msg.Payload) }

func TestA22_InboxSubscriberInheritsTheRoutersLogger(t *testing.T) {
	inCell(t, kindsWithoutBroker, func(t *testing.T, c *settingsCell) {
		c.config.Name = "shard-1"
		c.config.Accepted.HandleTimeout = time.Second
		c.blockDeliveries()
		require.NoError(t, c.start())

		c.deliver()

		require.True(t, c.log.Has("error", "handle_timeout_exceeded", "router=shard-1"), c.log)
	})
}

func TestA22_InboxSubscriberInheritsTheRoutersMeterProvider(t *testing.T) {
	inCell(t, kindsWithoutBroker, func(t *testing.T, c *settingsCell) {
		reader := sdkmetric.NewManualReader()
		c.config.MeterProvider = sdkmetric.NewMeterProvider(sdkmetric.WithReader(reader))
		c.config.Name = "shard-1"
		require.NoError(t, c.start())

		c.deliver()

		lag := collectPoints(t, reader)["watermill_inbox.stored.lag"]
		require.NotEmpty(t, lag)
		require.Equal(t, "shard-1", lag[0].get("router"))
	})
}

func TestA20_InboxSubscriberInheritsTheRoutersCloseTimeout(t *testing.T) {
	inCell(t, kindsWithoutBroker, func(t *testing.T, c *settingsCell) {
		c.config.CloseTimeout = 2 * time.Minute
		c.blockDeliveries()
		require.NoError(t, c.start())
		c.accept(c.inbox, "m")

		go func() { _ = c.stop() }()
		time.Sleep(time.Minute)

		require.False(t, c.called.Load(), "the delivery is canceled")
	})
}

// The router's default of 5 seconds is meant for handlers that also have a broker.
func TestA22_InboxSubscriberKeepsItsDefaultPoll(t *testing.T) {
	inCell(t, inboxKinds, func(t *testing.T, c *settingsCell) {
		require.NoError(t, c.start())
		otherProcess := inboxstore.New(c.openUnitOfWork())

		for i, id := range []string{"a", "b", "c"} {
			time.Sleep(20 * time.Second)
			c.accept(otherProcess, id)
			time.Sleep(1500 * time.Millisecond)

			require.EqualValues(t, i+1, c.successes.Load())
		}
	})
}

func TestA22_InboxSubscribersMaxRetryLowersAnInheritedMinRetry(t *testing.T) {
	inCell(t, []subscriberKind{onInbox}, func(t *testing.T, c *settingsCell) {
		c.config.Accepted.MinRetry = 4 * time.Minute
		c.stored.MaxRetry = 10 * time.Second

		require.Less(t, c.backoffAfterNack(), time.Minute)
	})
}

func TestA22_ParallelLimitsAnInboxSubscriber(t *testing.T) {
	inCell(t, []subscriberKind{onParallelInbox}, func(t *testing.T, c *settingsCell) {
		c.blockDeliveries()
		require.NoError(t, c.start())

		c.acceptBacklog()

		require.EqualValues(t, 2, c.runs.Load())
	})
}

func TestA22_TwoLeasesMustAgree(t *testing.T) {
	for name, test := range map[string]struct {
		stored     time.Duration
		isRejected bool
	}{
		"equal":     {stored: time.Hour},
		"different": {stored: time.Minute, isRejected: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newSettingsCell(t, onLeasedInbox)
				c.own.Lease = time.Hour
				c.stored.Lease = test.stored

				err := c.start()

				if test.isRejected {
					require.ErrorContains(t, err, "Lease is 1m0s in inboxstore.SubscriberConfig, but 1h0m0s")
					return
				}
				require.NoError(t, err)
			})
		})
	}
}

func TestA22_LeaseThatAWrapperCutsOffIsRejected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t)
		withoutContext := fake.WithContext(b.inboxSubscriber(t, "billing"), func(ctx context.Context) context.Context {
			withoutValues, cancel := context.WithCancel(context.Background())
			context.AfterFunc(ctx, cancel)
			return withoutValues
		})
		leased := router.Configure(withoutContext, router.SubscriberConfig{Mode: router.Leased, Lease: time.Hour})
		b.AddConsumerHandler("billing", "orders", leased, doNothing)

		_, err := startInBubble(t, b.Router)

		require.ErrorContains(t, err, "Lease does not reach the inbox subscriber")
	})
}

func TestA14_RejectedKeyFunctionHandlesNoAcceptedMessage(t *testing.T) {
	inCell(t, kindsWithoutBroker, func(t *testing.T, c *settingsCell) {
		c.own.IdempotencyKey = payloadAsKey
		c.accept(c.inbox, "first", "second")

		require.ErrorContains(t, c.start(), "IdempotencyKey")

		require.Zero(t, c.runs.Load())
		require.Equal(t, inboxstore.Stored{Accepted: 2}, c.counts())
	})
}

func TestA14_KeyFunctionOfALateHandlerIsRejected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t)
		b.AddConsumerHandler("other", "orders", b.subscriber(), doNothing)
		_, err := startInBubble(t, b.Router)
		require.NoError(t, err)

		keyed := router.Configure(b.inboxSubscriber(t, "billing"), router.SubscriberConfig{IdempotencyKey: payloadAsKey})
		b.AddConsumerHandler("billing", "orders", keyed, doNothing)

		require.ErrorContains(t, b.RunHandlers(t.Context()), "IdempotencyKey have no effect on an inbox subscriber")
	})
}

// See docs/behavior/consumer-names.md#messages-without-a-handler.
func TestA22_HandlerOfAFormerTopicSharesTheBrokersSettings(t *testing.T) {
	shared := router.SubscriberConfig{
		IdempotencyKey: payloadAsKey,
		OrderingKey:    func(*message.Message) string { return "account" },
		Ordered:        router.On,
	}

	// Watermill starts its handlers in a random order.
	for range 10 {
		synctest.Test(t, func(t *testing.T) {
			b := newBench(t)
			b.Router.Router.AddNoPublisherHandler("billing", "orders_v2", router.Configure(b.subscriber(), shared), doNothing)
			b.AddConsumerHandler("billing_v1", "orders", router.Configure(b.inboxSubscriber(t, "billing"), shared), doNothing)

			_, err := startInBubble(t, b.Router)

			require.NoError(t, err)
		})
	}
}

func TestA22_GoChannelWithTheInboxOffLogsUnusedSettings(t *testing.T) {
	inCell(t, []subscriberKind{onGoChannel}, func(t *testing.T, c *settingsCell) {
		c.own = router.SubscriberConfig{EnableInbox: router.Off, IdempotencyKey: payloadAsKey}

		require.NoError(t, c.start())

		require.True(t, c.log.Has("info", "settings_unused", "IdempotencyKey"), c.log)
	})
}

func TestA14_UnnamedHandlerWithAnInboxIsRejected(t *testing.T) {
	for name, add := range map[string]func(*bench){
		"router":   func(b *bench) { b.AddConsumerHandler("", "orders", b.subscriber(), doNothing) },
		"embedded": func(b *bench) { b.Router.Router.AddNoPublisherHandler("", "orders", b.subscriber(), doNothing) },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := newBench(t)
				add(b)

				_, err := startInBubble(t, b.Router)

				require.ErrorContains(t, err, "name the handler, or set SubscriberConfig.Consumer")
			})
		})
	}
}

func TestA14_UnnamedHandlerRunsIfItNeedsNoName(t *testing.T) {
	named := router.SubscriberConfig{Consumer: "billing"}

	for name, subscriber := range map[string]func(*testing.T, *bench) message.Subscriber{
		"no inbox": func(_ *testing.T, b *bench) message.Subscriber {
			return router.Configure(b.broker, router.SubscriberConfig{EnableInbox: router.Off})
		},
		"Consumer": func(_ *testing.T, b *bench) message.Subscriber { return router.Configure(b.subscriber(), named) },
		"Consumer inside a wrapper": func(_ *testing.T, b *bench) message.Subscriber {
			return wrapped{router.Configure(b.subscriber(), named)}
		},
		"inbox subscriber": func(t *testing.T, b *bench) message.Subscriber {
			b.accept(t, "billing", "m")
			return fake.SubscriberFunc(b.inboxSubscriber(t, "billing").Subscribe)
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := newBench(t)
				handled := make(chan string, 1)
				b.AddConsumerHandler("", "orders", subscriber(t, b), sendIDTo(handled))
				_, err := startInBubble(t, b.Router)
				require.NoError(t, err)

				b.publish(t, "orders", "m")
				synctest.Wait()

				require.Len(t, handled, 1)
			})
		})
	}
}
