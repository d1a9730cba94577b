package router_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/introspect/testdata/application/kafka"
	"github.com/watermill-inbox/watermill-inbox/internal/introspect/testdata/application/nats"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/transport"
)

// statingSubscriber adds the method TransportProperties to a subscriber.
type statingSubscriber struct {
	message.Subscriber
	properties transport.Properties
}

func (s statingSubscriber) TransportProperties(string) transport.Properties { return s.properties }

// waysToState are the two ways to state properties.
var waysToState = map[string]func(message.Subscriber, transport.Properties) message.Subscriber{
	"method": func(s message.Subscriber, p transport.Properties) message.Subscriber {
		return statingSubscriber{Subscriber: s, properties: p}
	},
	"setting": func(s message.Subscriber, p transport.Properties) message.Subscriber {
		return router.Configure(s, router.SubscriberConfig{Transport: p})
	},
}

// opaque hides the subscriber and its optional methods.
type opaque struct {
	message.Subscriber
	_ []message.Subscriber
}

// namedOpaque forwards the name of a hidden subscriber.
type namedOpaque struct {
	opaque
	_    []message.Subscriber
	name string
}

func (n namedOpaque) String() string { return n.name }

// runFailingOnce delivers m1 and m2, one at a time, and returns the order of their successes. m1 fails
// once, and has a backoff of a minute.
func runFailingOnce(
	t *testing.T,
	wrap func(message.Subscriber) message.Subscriber,
) (b *bench, order []string, nacks int) {
	synctest.Test(t, func(t *testing.T) {
		b = newBench(t, func(c *router.Config) {
			c.Retry.Pauses = []time.Duration{time.Minute}
			c.AcceptWarnings = []string{"subscriber_discards_nacks", "ordering_key_missing"}
		})
		source := make(fake.Subscriber)
		failures := make(chan error, 1)
		handled := make(chan string, 2)
		failures <- errors.New("declined")
		close(failures)

		b.AddConsumerHandler("billing", "orders", wrap(source), func(msg *message.Message) error {
			err := <-failures
			if err == nil {
				handled <- msg.UUID
			}
			return err
		})

		testutil.Run(t, b)
		for queue := []string{"m1", "m2"}; len(queue) > 0; {
			msg := message.NewMessage(queue[0], nil)
			source <- msg

			select {
			case <-msg.Acked():
				queue = queue[1:]
			case <-msg.Nacked():
				nacks++
			}
		}

		time.Sleep(2 * time.Minute)
		order = []string{
			testutil.Receive(t, "a handled message", handled),
			testutil.Receive(t, "a handled message", handled),
		}
	})

	return b, order, nacks
}

func TestA22_NameAloneDoesNotReorder(t *testing.T) {
	t.Run("application's type with a transport's name", func(t *testing.T) {
		b, order, _ := runFailingOnce(t, func(s message.Subscriber) message.Subscriber {
			return &nats.Subscriber{Subscriber: s}
		})

		require.Equal(t, []string{"m1", "m2"}, order)
		require.True(t, b.log.Has("info", "ordering=unknown"), b.log)
	})

	t.Run("opaque wrapper that forwards the name", func(t *testing.T) {
		b, order, _ := runFailingOnce(t, func(s message.Subscriber) message.Subscriber {
			return namedOpaque{Subscriber: s, name: "nats.Subscriber"}
		})

		require.Equal(t, []string{"m1", "m2"}, order)
		require.True(t, b.log.Has("info", "event=failed_message_blocks_queue"), b.log)
	})
}

func TestA16_OpaqueWrapperWithTheNameOfWatermillSQLIsReported(t *testing.T) {
	b := newBench(t, strict())
	subscriber := namedOpaque{Subscriber: make(fake.Subscriber), name: "sql.Subscriber"}
	b.AddConsumerHandler("billing", "orders", subscriber, doNothing)

	require.ErrorContains(t, b.failedStartup(t), "watermill_sql_wrapped")
}

func TestA22_StatedPropertiesDecideTheRetry(t *testing.T) {
	inOrder := []string{"m1", "m2"}
	overtaken := []string{"m2", "m1"}
	for name, c := range map[string]struct {
		inferred           string
		stated             transport.Properties
		order              []string
		minNacks, maxNacks int
	}{
		"unordered": {
			inferred: "kafka.Subscriber",
			stated:   transport.Properties{Ordering: transport.Unordered},
			order:    overtaken,
			minNacks: 0, maxNacks: 0,
		},
		"by topic": {
			inferred: "sqs.Subscriber",
			stated:   transport.Properties{Ordering: transport.OrderedByTopic},
			order:    inOrder,
			minNacks: 0, maxNacks: 0,
		},
		"by group": {
			inferred: "nats.Subscriber",
			stated:   transport.Properties{Ordering: transport.OrderedByGroup},
			order:    inOrder,
			minNacks: 1, maxNacks: 10,
		},
		"short deadline": {
			stated:   transport.Properties{Ordering: transport.OrderedByGroup, AckDeadline: 2 * time.Second},
			order:    inOrder,
			minNacks: 25, maxNacks: 90,
		},
		"discards": {
			stated:   transport.Properties{Ordering: transport.OrderedByGroup, Nack: transport.NackDiscards},
			order:    inOrder,
			minNacks: 0, maxNacks: 0,
		},
	} {
		for way, state := range waysToState {
			t.Run(name+"/"+way, func(t *testing.T) {
				b, order, nacks := runFailingOnce(t, func(s message.Subscriber) message.Subscriber {
					return state(namedSubscriber{Subscriber: s, name: c.inferred}, c.stated)
				})

				require.Equal(t, c.order, order)
				require.GreaterOrEqual(t, nacks, c.minNacks)
				require.LessOrEqual(t, nacks, c.maxNacks)
				require.Equal(t, name == "discards", b.log.Has("info", "event=subscriber_discards_nacks"), b.log)
			})
		}
	}
}

func TestA25_StatedPingReplacesTheMethod(t *testing.T) {
	failingPing := transport.Properties{Ping: func(context.Context) error { return errBrokerDown }}
	for way, state := range waysToState {
		t.Run(way, func(t *testing.T) {
			b := newBench(t)
			b.AddConsumerHandler("billing", "orders", state(newPingedBroker(), failingPing), doNothing)

			testutil.Run(t, b)

			require.ErrorContains(t, b.Ready(t.Context()), errBrokerDown.Error())
		})
	}
}

func TestA22_InvalidPropertiesFailTheStartup(t *testing.T) {
	for want, p := range map[string]transport.Properties{
		"Ordering is 9; use":       {Ordering: 9},
		"InFlight is -1; use":      {InFlight: -1},
		"InFlight is 2; use 1":     {InFlight: 2, Ordering: transport.OrderedByTopic},
		"AckDeadline is 30ns; use": {AckDeadline: 30},
		"Nack is -1; use":          {Nack: -1},
	} {
		for way, state := range waysToState {
			t.Run(want+"/"+way, func(t *testing.T) {
				b := newBench(t)
				b.AddConsumerHandler("billing", "orders", state(b.subscriber(), p), doNothing)

				require.ErrorContains(t, b.failedStartup(t), want)
			})
		}
	}
}

func TestA20_ParallelDoesNotNackIfANackDiscards(t *testing.T) {
	for way, state := range waysToState {
		t.Run(way, func(t *testing.T) {
			b := newBench(t, func(c *router.Config) { c.AcceptWarnings = []string{"subscriber_discards_nacks"} })
			prefetched := make(chan *message.Message, 20)
			var sent []*message.Message
			for id := range rune(cap(prefetched)) {
				sent = append(sent, message.NewMessage(string('a'+id), nil))
				prefetched <- sent[id]
			}

			// Each subscription delivers a message after it is canceled.
			late := fake.Serve(func(ctx context.Context, out chan<- *message.Message) {
				<-ctx.Done()
				out <- <-prefetched
			})

			discardsNacks := transport.Properties{Nack: transport.NackDiscards}
			b.AddConsumerHandler("billing", "orders", state(router.Parallel(late, len(sent)), discardsNacks), doNothing)

			testutil.Run(t, b)
			require.NoError(t, b.Close())

			for _, msg := range sent {
				testutil.Receive(t, "the message's ack", msg.Acked())
			}
		})
	}
}

func TestA22_DiscardingSubscriberGetsNoNackWithoutAnInbox(t *testing.T) {
	_, order, nacks := runFailingOnce(t, func(s message.Subscriber) message.Subscriber {
		return router.Configure(s, router.SubscriberConfig{
			EnableInbox: router.Off,
			Transport:   transport.Properties{Nack: transport.NackDiscards},
		})
	})

	require.Equal(t, []string{"m1", "m2"}, order)
	require.Zero(t, nacks)
}

func TestA22_PlansOfUnverifiedSubscribers(t *testing.T) {
	s := make(fake.Subscriber)
	decorated := func(inner message.Subscriber) message.Subscriber {
		outer, err := message.MessageTransformSubscriberDecorator(func(*message.Message) {})(inner)
		require.NoError(t, err)
		return outer
	}

	for want, subscriber := range map[string]message.Subscriber{
		"ordering=unordered": decorated(statingSubscriber{
			Subscriber: s,
			properties: transport.Properties{Ordering: transport.Unordered},
		}),
		"on_failure=broker": decorated(statingSubscriber{
			Subscriber: s,
			properties: transport.Properties{Nack: transport.NackDeadLetters},
		}),
		"ordering_key_missing": statingSubscriber{
			Subscriber: s,
			properties: transport.Properties{Ordering: transport.OrderedByGroup, Nack: transport.NackDiscards},
		},
		"ordering=ordered": &kafka.Subscriber{Subscriber: s},
		"inbox=false":      namedOpaque{opaque: opaque{Subscriber: s}, name: "gochannel.GoChannel"},
		"failed_message_blocks_queue": wrapped{
			statingSubscriber{Subscriber: s, properties: transport.Properties{Ordering: transport.Unordered}},
		},
		"ordered_subscriber_concurrent": router.Parallel(statingSubscriber{
			Subscriber: s,
			properties: transport.Properties{Ordering: transport.OrderedByTopic},
		}, 2),
	} {
		t.Run(want, func(t *testing.T) {
			b := newBench(t, func(c *router.Config) {
				c.AcceptWarnings = []string{"ordered_subscriber_concurrent", "ordering_key_missing", "subscriber_discards_nacks"}
			})
			b.AddConsumerHandler("billing", "orders", subscriber, doNothing)

			testutil.Run(t, b)
			require.True(t, b.log.Has("info", want) || b.log.Has("error", want), "%s: %s", want, b.log)
		})
	}
}

// orderedInbox overrides the ordering of the subscriber that it embeds.
type orderedInbox struct{ *inboxstore.Subscriber }

func (orderedInbox) InOrder() bool { return true }

func TestA22_WrapperOverridesAnInheritedOrdering(t *testing.T) {
	b := newBench(t)
	s, err := inboxstore.NewSubscriber(b.inbox, inboxstore.SubscriberConfig{Consumer: "billing"})
	require.NoError(t, err)
	b.AddConsumerHandler("billing", "orders", orderedInbox{s}, doNothing)
	b.AddConsumerHandler("refunding", "refunds", struct{ *inboxstore.Subscriber }{s}, doNothing)

	testutil.Run(t, b)
	require.True(t, b.log.Has("info", "topic=orders", "ordering=ordered"), b.log)
	require.True(t, b.log.Has("info", "topic=refunds", "ordering=unordered"), b.log)
}
