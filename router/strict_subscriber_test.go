package router_test

import (
	"context"
	"testing"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/transport"
)

// accepting returns cfg with the warnings that the subscriber accepts.
func accepting(cfg router.SubscriberConfig, events ...string) router.SubscriberConfig {
	cfg.AcceptWarnings = events
	return cfg
}

func TestA27_SubscriberAcceptsOnlyItsOwnWarning(t *testing.T) {
	for event, cfg := range map[string]router.SubscriberConfig{
		"inbox_off_for_broker": withoutInbox,
		"subscriber_discards_nacks": {
			Transport: transport.Properties{Nack: transport.NackDiscards, Ordering: transport.Unordered},
		},
	} {
		t.Run(event, func(t *testing.T) {
			accepts := accepting(cfg, event)
			prepare := func() *bench {
				b := newBench(t, strict())
				b.AddConsumerHandler("report", "a", router.Configure(b.subscriber(), accepts), doNothing)
				subscriber := router.Configure(b.subscriber(), accepts)
				b.Router.Router.AddNoPublisherHandler("embedded", "a", subscriber, doNothing)
				return b
			}

			// At startup, only the handler that does not accept the warning is rejected.
			b := prepare()
			b.AddConsumerHandler("payment", "a", router.Configure(b.subscriber(), cfg), doNothing)
			err := b.failedStartup(t)
			require.ErrorContains(t, err, "rejects "+event)
			require.ErrorContains(t, err, `consumer="payment"`)
			require.ErrorContains(t, err, "router.SubscriberConfig")
			require.NotRegexp(t, `consumer="(report|embedded)"`, err.Error())

			// The same holds for handlers that are added later.
			b = prepare()

			testutil.Run(t, b)
			handled := make(chan struct{}, 1)
			b.AddConsumerHandler("late", "b", router.Configure(b.subscriber(), accepts), func(*message.Message) error {
				handled <- struct{}{}
				return nil
			})
			require.NoError(t, b.RunHandlers(t.Context()))
			b.publish(t, "b", "1")
			testutil.Receive(t, "a handled message", handled)

			require.Equal(t, 3, b.log.Count("info", "event="+event, "accepted=true"), b.log)
			require.False(t, b.log.Has("error"), b.log)

			b.AddConsumerHandler("payment", "c", router.Configure(b.subscriber(), cfg), doNothing)
			require.ErrorContains(t, b.RunHandlers(t.Context()), event)
		})
	}
}

func TestSubscriberAcceptsAWarningAboutItsDeliveries(t *testing.T) {
	const event = "message_republished"

	b := newBench(t, strict("outbox_without_publisher", "middleware_misses_output"), func(c *router.Config) { c.Publisher = nil })
	results := map[string]chan error{"accepts": make(chan error, 1), "payment": make(chan error, 1)}
	for name, cfg := range map[string]router.SubscriberConfig{
		"accepts": {AcceptWarnings: []string{event}},
		"payment": {},
	} {
		record := func(next message.HandlerFunc) message.HandlerFunc {
			return func(msg *message.Message) ([]*message.Message, error) {
				produced, err := next(msg)
				select {
				case results[name] <- err:
				default: // a retry
				}
				return produced, err
			}
		}

		subscriber := router.Configure(b.subscriber(), cfg)
		b.AddHandler(name, name, subscriber, name, nil,
			func(msg *message.Message) ([]*message.Message, error) {
				return message.Messages{message.NewMessage(msg.UUID, nil)}, nil
			}).AddMiddleware(record)
	}

	testutil.Run(t, b)
	b.publish(t, "accepts", "1")
	require.NoError(t, testutil.Receive(t, "the result of the delivery", results["accepts"]))
	b.publish(t, "payment", "2")
	require.ErrorContains(t, testutil.Receive(t, "the result of the delivery", results["payment"]),
		"rejects "+event)
}

func TestSubscriberAcceptsWarningsAboutItsFormerName(t *testing.T) {
	_, store, tables := newSQLiteInbox(t)
	for _, consumer := range []string{"mail", "sms"} {
		require.NoError(t, store.UnitOfWork().Do(t.Context(), func(ctx context.Context) error {
			_, err := store.TryBegin(ctx, inbox.Key{Consumer: consumer, MessageID: "1"})
			return err
		}))
	}

	b := newBench(t, strict(), tables, func(c *router.Config) {
		c.Service = "shop"
		c.Publisher = nil
	})

	cfg := router.SubscriberConfig{
		AcceptWarnings: []string{" Consumer_Possibly_Renamed "},
	}
	b.AddConsumerHandler("mail", "a", router.Configure(b.subscriber(), cfg), doNothing)
	b.AddConsumerHandler("sms", "a", b.subscriber(), doNothing)

	err := b.failedStartup(t)
	require.Regexp(t, `consumer_possibly_renamed.*\n.*consumer="shop/sms"`, err.Error())
	require.NotContains(t, err.Error(), "shop/mail")
}

func TestSubscriberCannotAcceptAWarningAboutTheRouter(t *testing.T) {
	b := newBench(t, strict(), unconfirmedRoute)
	subscriber := router.Configure(b.subscriber(),
		router.SubscriberConfig{AcceptWarnings: []string{"watermill_amqp_no_confirms"}})
	b.AddConsumerHandler("billing", "a", subscriber, doNothing)

	require.ErrorContains(t, b.failedStartup(t), "rejects watermill_amqp_no_confirms")
}

func TestSubscribersAcceptWarningsIsValidated(t *testing.T) {
	b := newBench(t)
	subscriber := router.Configure(b.subscriber(), accepting(withoutInbox, "inbox_off_for_broker", "inbox_off"))
	b.AddConsumerHandler("billing", "a", subscriber, doNothing)

	require.ErrorContains(t, b.failedStartup(t),
		`handler "billing": SubscriberConfig.AcceptWarnings[1] "inbox_off" is not`)
}

type discardsNacks struct{ message.Subscriber }

func (discardsNacks) TransportProperties(string) transport.Properties {
	return transport.Properties{Nack: transport.NackDiscards}
}

// The router does not subscribe with a rejected subscriber, and decides that before the wrapper passes on the settings.
func TestSubscriberAcceptsAWarningInsideAWrapper(t *testing.T) {
	b := newBench(t, strict())
	handled := make(chan struct{}, 1)
	cfg := router.SubscriberConfig{Ordered: router.Off, AcceptWarnings: []string{"subscriber_discards_nacks"}}
	subscriber := wrapped{router.Configure(discardsNacks{b.broker}, cfg)}
	b.AddConsumerHandler("report", "a", subscriber, func(*message.Message) error {
		handled <- struct{}{}
		return nil
	})

	testutil.Run(t, b)
	require.True(t, b.log.Has("info", "event=subscriber_discards_nacks", "accepted=true"), b.log)

	b.publish(t, "a", "1")
	testutil.Receive(t, "a handled message", handled)
}
