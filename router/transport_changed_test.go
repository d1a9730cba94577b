package router_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/introspect/testdata/changed/watermill-amqp/v9/pkg/amqp"
	"github.com/watermill-inbox/watermill-inbox/internal/introspect/testdata/changed/watermill-kafka/pkg/kafka"
	"github.com/watermill-inbox/watermill-inbox/internal/introspect/testdata/changed/watermill-nats/pkg/jetstream"
	"github.com/watermill-inbox/watermill-inbox/internal/introspect/testdata/changed/watermill-nats/pkg/nats"
	"github.com/watermill-inbox/watermill-inbox/internal/introspect/testdata/changed/watermill-redisstream/pkg/redisstream"
	wmsql "github.com/watermill-inbox/watermill-inbox/internal/introspect/testdata/changed/watermill-sql/pkg/sql"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/transport"
)

func TestA22_ChangedTransportIsReported(t *testing.T) {
	s := make(fake.Subscriber)
	p := prepareBench(t).broker
	for name, c := range map[string]struct {
		subscriber message.Subscriber
		publisher  message.Publisher
		want       []string // one for each probe
	}{
		"amqp": {
			subscriber: &amqp.Subscriber{Subscriber: s},
			publisher:  &amqp.Publisher{Publisher: p},
			want: []string{
				"ConfirmDelivery",
				"config.Marshaler",
				"watermill_amqp_version_unknown",
				"method Connection",
				"Exchange.Type",
			},
		},
		"kafka": {
			subscriber: &kafka.Subscriber{Subscriber: s},
			publisher:  &kafka.Publisher{Publisher: p},
			want:       []string{"RequiredAcks", "Offsets.Initial", "Rebalance.Timeout"},
		},
		"nats": {
			subscriber: &nats.Subscriber{Subscriber: s},
			publisher:  &nats.Publisher{Publisher: p},
			want: []string{
				"nats.Publisher",
				"JetStream.Disabled",
				"SubscribeOptions",
				"MaxReconnect",
				"AckWaitTimeout",
			},
		},
		"jetstream": {
			subscriber: &jetstream.Subscriber{Subscriber: s},
			publisher:  &jetstream.Publisher{Publisher: p},
			want:       []string{"jetstream.Publisher", "MaxReconnect", "ackWait"},
		},
		"redis": {
			subscriber: &redisstream.Subscriber{Subscriber: s},
			publisher:  p,
			want:       []string{"ConsumerGroup", "MaxIdleTime"},
		},
		"sql": {
			subscriber: &wmsql.Subscriber{Subscriber: s},
			publisher:  p,
			want:       []string{"config.AckDeadline", "SchemaAdapter", "watermill_sql_version_unknown"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			publisher := func(cfg *router.Config) { cfg.Publisher = c.publisher }
			b := newBench(t, publisher)
			rejecting := newBench(t, publisher, strict())
			b.AddConsumerHandler("billing", "orders", c.subscriber, doNothing)
			rejecting.AddConsumerHandler("billing", "orders", c.subscriber, doNothing)

			testutil.Run(t, b)

			err := rejecting.failedStartup(t)
			for _, want := range append(c.want, "dependency_unreadable") {
				require.Contains(t, b.log.String(), want)
				require.ErrorContains(t, err, want)
			}
		})
	}
}

func TestA22_UnreadableNackSettingPreventsNacks(t *testing.T) {
	for name, c := range map[string]struct {
		stated transport.NackEffect
		nacked bool
	}{
		"effect unknown":    {},
		"stated to requeue": {stated: transport.NackRequeues, nacked: true},
	} {
		t.Run(name, func(t *testing.T) {
			stated := transport.Properties{
				Ordering:    transport.OrderedByGroup,
				AckDeadline: 10 * time.Second,
				Nack:        c.stated,
			}

			b, _, nacks := runFailingOnce(t, func(s message.Subscriber) message.Subscriber {
				return statingSubscriber{Subscriber: &amqp.Subscriber{Subscriber: s}, properties: stated}
			})

			require.Equal(t, c.nacked, nacks > 0)
			require.Equal(t, !c.nacked, b.log.Has("error", "event=watermill_amqp_version_unknown"))
		})
	}
}

func TestA22_UnreadableDeadlineShortensTheHold(t *testing.T) {
	_, order, nacks := runFailingOnce(t, func(s message.Subscriber) message.Subscriber {
		return &kafka.Subscriber{Subscriber: s}
	})
	require.Equal(t, []string{"m1", "m2"}, order)
	require.Greater(t, nacks, 5)
}

func TestA16_UnreadableIsolationIsSerializable(t *testing.T) {
	b := newBench(t)
	cfg := router.SubscriberConfig{Joiner: noTransaction}
	subscriber := router.Configure(&wmsql.Subscriber{Subscriber: fake.EndAtClose(fake.NewQueue(1, 1))}, cfg)
	b.AddConsumerHandler("billing", "orders", subscriber, doNothing)

	testutil.Run(t, b)
	require.True(t, b.log.Has("info", "isolation=Serializable"), b.log)
}

// withValue returns an ordered subscriber that adds a value to the context of each message.
func withValue(s message.Subscriber, key, value any) message.Subscriber {
	s, _ = message.MessageTransformSubscriberDecorator(func(msg *message.Message) {
		msg.SetContext(context.WithValue(msg.Context(), key, value))
	})(s)
	return statingSubscriber{Subscriber: s, properties: transport.Properties{Ordering: transport.OrderedByTopic}}
}

// A stored message would lack the changed value, so the message stays in the broker.
func TestA22_ChangedKafkaValuesAreNotStored(t *testing.T) {
	for key, changed := range map[kafka.Key]bool{1: false, 2: true, 5: true} {
		t.Run(fmt.Sprint("key ", key), func(t *testing.T) {
			b, order, nacks := runFailingOnce(t, func(s message.Subscriber) message.Subscriber {
				return withValue(s, key, int32(3))
			})
			require.Equal(t, []string{"m1", "m2"}, order)
			require.Equal(t, changed, nacks > 0)
			require.Equal(t, changed, b.log.Has("error", "event=dependency_unreadable"), b.log)
		})
	}
}

func TestA16_ChangedTransactionStopsItsHandler(t *testing.T) {
	for want, isStrict := range map[string]bool{"Joiner": false, "dependency_unreadable": true} {
		t.Run(fmt.Sprint("Strict ", isStrict), func(t *testing.T) {
			b := newBench(t, func(c *router.Config) { c.Strict = isStrict })
			source := make(fake.Subscriber)
			b.AddConsumerHandler("billing", "orders", withValue(source, wmsql.Key(0), "transaction"),
				func(msg *message.Message) error {
					_ = msg.Context().Value(wmsql.Key(0))
					return nil
				})

			running, err := testutil.Start(t.Context(), b)
			require.NoError(t, err)
			msg := message.NewMessage("m1", nil)
			source <- msg
			testutil.Receive(t, "the message's nack", msg.Nacked())

			require.NoError(t, b.Close())
			require.ErrorContains(t, running.Wait(), want)
			require.True(t, b.log.Has("error", "event=dependency_unreadable"), b.log)
			require.False(t, b.handled(t, "billing", "m1"))
		})
	}
}
