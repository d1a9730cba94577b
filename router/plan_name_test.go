package router_test

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"
	"go.opentelemetry.io/otel/attribute"
	sdkmetric "go.opentelemetry.io/otel/sdk/metric"
	"go.opentelemetry.io/otel/sdk/metric/metricdata"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/router"
)

func TestF1_InboxSubscriberIsPausedByThePlansName(t *testing.T) {
	type subscriber = message.Subscriber

	for name, c := range map[string]struct {
		service, handler, consumer, topic string
		wrap                              func(subscriber) subscriber
		want                              string
	}{
		"service": {
			service:  "shop",
			handler:  "billing",
			consumer: "billing",
			topic:    "orders",
			want:     "billing",
		},
		"other handler name":  {handler: "charge", consumer: "billing", topic: "orders", want: "billing"},
		"consumer from topic": {service: "shop", handler: "charge", topic: "billing", want: "billing"},
		"wrapper": {
			service: "shop", handler: "charge", consumer: "billing", topic: "orders",
			wrap: func(s subscriber) subscriber { return wrapped{s} },
			want: "billing",
		},
		"closure": {
			service: "shop", handler: "charge", consumer: "billing", topic: "orders",
			wrap: func(s subscriber) subscriber { return fake.SubscriberFunc(s.Subscribe) },
			want: "billing",
		},
		"parallel": {
			service: "shop", handler: "charge", consumer: "billing", topic: "orders",
			wrap: func(s subscriber) subscriber { return router.Parallel(s, 2) },
			want: "billing",
		},
		"same consumer in Configure": {
			handler: "charge", consumer: "billing", topic: "orders",
			wrap: func(s subscriber) subscriber {
				return router.Configure(s, router.SubscriberConfig{Consumer: "billing"})
			},
			want: "billing",
		},
		// The subscriber cannot report its consumer, so the plan keeps the handler's name.
		"replaced context": {
			service: "shop", handler: "charge", consumer: "billing", topic: "orders",
			wrap: func(s subscriber) subscriber {
				return fake.SubscriberFunc(func(ctx context.Context, topic string) (<-chan *message.Message, error) {
					own, cancel := context.WithCancel(context.Background())
					context.AfterFunc(ctx, cancel)
					return s.Subscribe(own, topic)
				})
			},
			want: "shop/charge",
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				reader := sdkmetric.NewManualReader()
				b := newBench(t, func(cfg *router.Config) {
					cfg.MeterProvider = sdkmetric.NewMeterProvider(sdkmetric.WithReader(reader))
					cfg.Service = c.service
				})

				stored, err := inboxstore.NewSubscriber(b.inbox, inboxstore.SubscriberConfig{Consumer: c.consumer})
				require.NoError(t, err)

				var source subscriber = stored
				if c.wrap != nil {
					source = c.wrap(stored)
				}

				var runs atomic.Int64
				b.AddConsumerHandler(c.handler, c.topic, source, func(*message.Message) error {
					runs.Add(1)
					return nil
				})

				testutil.Run(t, b)
				require.True(t, b.log.Has("info", "Handler plan", "consumer="+c.want), b.log)

				_, err = b.inbox.Pause(t.Context(), inbox.Pause{Name: c.want})
				require.NoError(t, err)
				time.Sleep(5 * time.Second)
				b.acceptMessage(t, "billing", "orders", message.NewMessage("a", nil))
				time.Sleep(time.Minute)

				require.Zero(t, runs.Load())
				require.True(t, b.log.Has("info", "Consumer is paused", "consumer="+c.want), b.log)

				_, err = b.inbox.Resume(t.Context(), c.want)
				require.NoError(t, err)
				time.Sleep(10 * time.Minute)

				require.EqualValues(t, 1, runs.Load())

				consumers := consumersInMetrics(t, reader)
				require.Contains(t, consumers, c.want)

				if name != "closure" && name != "replaced context" { // they also get a queue under the handler's name
					require.Len(t, consumers, 1)
				}
			})
		})
	}
}

func TestB12_InboxSubscribersCanShareAConsumer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t)
		var runs atomic.Int64
		for _, handler := range []string{"orders", "refunds"} {
			stored, err := inboxstore.NewSubscriber(b.inbox, inboxstore.SubscriberConfig{Consumer: "billing"})
			require.NoError(t, err)
			b.AddConsumerHandler(handler, handler, stored, func(*message.Message) error {
				runs.Add(1)
				return nil
			})
		}

		testutil.Run(t, b)
		b.acceptMessage(t, "billing", "orders", message.NewMessage("a", nil))
		time.Sleep(time.Minute)

		require.EqualValues(t, 1, runs.Load())
	})
}

// acceptMessage puts msg into the consumer's durable inbox, under a topic.
func (b *bench) acceptMessage(t *testing.T, consumer, topic string, msg *message.Message) {
	t.Helper()
	envelope := inboxstore.Envelope{Consumer: consumer, Topic: topic, Message: msg}
	_, err := b.inbox.AcceptOwn(t.Context(), envelope)
	require.NoError(t, err)
}

// consumersInMetrics returns the values of the attribute "consumer" in all counters and gauges.
func consumersInMetrics(t *testing.T, reader *sdkmetric.ManualReader) map[string]bool {
	var all metricdata.ResourceMetrics
	require.NoError(t, reader.Collect(t.Context(), &all))

	consumers := map[string]bool{}
	for _, scope := range all.ScopeMetrics {
		for _, m := range scope.Metrics {
			sum, _ := m.Data.(metricdata.Sum[int64])
			gauge, _ := m.Data.(metricdata.Gauge[int64])
			for _, point := range append(sum.DataPoints, gauge.DataPoints...) {
				if value, ok := point.Attributes.Value(attribute.Key("consumer")); ok {
					consumers[value.AsString()] = true
				}
			}
		}
	}

	return consumers
}
