package router_test

import (
	"context"
	"runtime/pprof"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ThreeDotsLabs/watermill/components/cqrs"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/ThreeDotsLabs/watermill/pubsub/gochannel"
	"github.com/stretchr/testify/require"
	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/baggage"
	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/trace"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/transport"
)

var unorderedQueue = router.SubscriberConfig{Transport: transport.Properties{Ordering: transport.Unordered}}

type wrapperTenantKey struct{}

func withWrapperTenant(ctx context.Context) context.Context {
	return context.WithValue(ctx, wrapperTenantKey{}, "acme")
}

// changingContexts returns a wrapper that applies change to the context of each message.
func changingContexts(s message.Subscriber, change func(context.Context) context.Context) message.Subscriber {
	s, _ = message.MessageTransformSubscriberDecorator(func(msg *message.Message) {
		msg.SetContext(change(msg.Context()))
	})(s)
	return s
}

// A retryReport describes the retry of a message that has failed once.
type retryReport struct {
	stored bool // the message waited in the retry queue
	tenant any  // the context value that the retry had
}

// retryOnce runs the router with ctx, calls send, and lets the message fail once.
func (b *bench) retryOnce(ctx context.Context, t *testing.T, subscriber message.Subscriber, send func()) retryReport {
	tenants := make(chan any, 2)
	b.AddConsumerHandler("billing", "orders", subscriber, func(msg *message.Message) error {
		tenants <- msg.Context().Value(wrapperTenantKey{})
		if len(tenants) == 1 {
			return errPlanned
		}
		return nil
	})

	running, err := testutil.Start(ctx, b)
	require.NoError(t, err)
	defer func() { require.NoError(t, running.Close()) }()

	send()
	synctest.Wait()
	require.Len(t, tenants, 1)
	stored := b.storedCounts(t, "billing").Waiting > 0

	time.Sleep(time.Minute)
	require.Len(t, tenants, 2)
	<-tenants

	return retryReport{stored: stored, tenant: <-tenants}
}

func TestB12_RetryKeepsTheContextValuesOfAWrapper(t *testing.T) {
	byID := func(msg *message.Message) string { return msg.UUID }
	unordered := transport.Properties{Ordering: transport.Unordered, InFlight: 4}
	ordered := transport.Properties{Ordering: transport.OrderedByTopic}

	for name, cfg := range map[string]router.SubscriberConfig{
		"unknown ordering":    {},
		"unordered":           {Transport: unordered},
		"ordered":             {Transport: ordered},
		"Ordered off":         {Ordered: router.Off},
		"ordered with a key":  {Transport: ordered, OrderingKey: byID},
		"shared transactions": {Transport: unordered, Batch: 4},
		"leased":              {Transport: unordered, Mode: router.Leased},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := newBench(t)
				queue := fake.NewQueue(1, 1)
				subscriber := router.Configure(changingContexts(queue, withWrapperTenant), cfg)

				got := b.retryOnce(t.Context(), t, subscriber, func() {
					queue.Send("1")
					time.Sleep(time.Second) // a shared transaction waits for further messages
				})

				require.Equal(t, retryReport{stored: false, tenant: "acme"}, got)
				require.Equal(t, 1, queue.Acks())
				require.Equal(t, 1, b.log.Count("info", "event=subscriber_context_values"), b.log)
			})
		})
	}
}

// A retry from the inbox does not pass the wrapper, so it lacks even a value that is the same for all messages.
func TestB12_RetryKeepsAValueThatAWrapperPassesToSubscribe(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t)
		queue := fake.NewQueue(1, 1)
		subscriber := router.Configure(fake.WithContext(queue, withWrapperTenant), unorderedQueue)

		got := b.retryOnce(t.Context(), t, subscriber, func() { queue.Send("1") })

		require.Equal(t, retryReport{stored: false, tenant: "acme"}, got)
	})
}

func TestB12_DispensableContextValuesKeepTheRetryQueue(t *testing.T) {
	for name, change := range map[string]func(context.Context) context.Context{
		"span": func(ctx context.Context) context.Context {
			return trace.ContextWithSpanContext(ctx, trace.SpanContext{}.WithTraceID(trace.TraceID{1}))
		},
		"empty baggage":   func(ctx context.Context) context.Context { return baggage.ContextWithBaggage(ctx, baggage.Baggage{}) },
		"profiler labels": func(ctx context.Context) context.Context { return pprof.WithLabels(ctx, pprof.Labels("a", "b")) },
		"Watermill":       func(ctx context.Context) context.Context { return cqrs.CtxWithOriginalMessage(ctx, nil) },
		"no cancellation": context.WithoutCancel,
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := newBench(t)
				queue := fake.NewQueue(1, 1)
				subscriber := router.Configure(changingContexts(queue, change), unorderedQueue)

				got := b.retryOnce(t.Context(), t, subscriber, func() { queue.Send("1") })

				require.True(t, got.stored)
				require.NotContains(t, b.log.String(), "context_values")
			})
		})
	}
}

func TestB12_ValuesThatARetryHasKeepTheRetryQueue(t *testing.T) {
	want := retryReport{stored: true, tenant: "acme"}

	t.Run("context of Run", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			b := newBench(t)
			queue := fake.NewQueue(1, 1)
			subscriber := router.Configure(queue, unorderedQueue)

			got := b.retryOnce(withWrapperTenant(t.Context()), t, subscriber, func() { queue.Send("1") })

			require.Equal(t, want, got)
		})
	})

	t.Run("context of Run, passed on by a wrapper", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			b := newBench(t)
			root := withWrapperTenant(t.Context())
			queue := fake.NewQueue(1, 1)
			subscriber := changingContexts(queue, func(context.Context) context.Context { return root })

			got := b.retryOnce(root, t, router.Configure(subscriber, unorderedQueue), func() { queue.Send("1") })

			require.Equal(t, want, got)
		})
	})

	t.Run("subscriber decorator", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			b := newBench(t)
			b.AddSubscriberDecorators(func(s message.Subscriber) (message.Subscriber, error) {
				return changingContexts(s, withWrapperTenant), nil
			})
			queue := fake.NewQueue(1, 1)

			got := b.retryOnce(t.Context(), t, router.Configure(queue, unorderedQueue), func() { queue.Send("1") })

			require.Equal(t, want, got)
		})
	})
}

func TestB12_SettingsThatStoreAMessageDespiteItsContextValues(t *testing.T) {
	for name, cfg := range map[string]router.SubscriberConfig{
		"Aside on": {Retry: router.Retry{Aside: router.On}},
		"key that only the inbox enforces": {
			Transport:   transport.Properties{Ordering: transport.Unordered, InFlight: 4},
			OrderingKey: func(msg *message.Message) string { return msg.UUID },
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := newBench(t)
				queue := fake.NewQueue(1, 1)
				subscriber := router.Configure(changingContexts(queue, withWrapperTenant), cfg)

				got := b.retryOnce(t.Context(), t, subscriber, func() { queue.Send("1") })

				require.Equal(t, retryReport{stored: true}, got)
			})
		})
	}
}

// A GoChannel would lose a held message at shutdown.
func TestB12_GoChannelStoresAMessageDespiteItsContextValues(t *testing.T) {
	for name, wrap := range map[string]func(message.Subscriber) message.Subscriber{
		"unwrapped": func(s message.Subscriber) message.Subscriber {
			return router.Configure(s, router.SubscriberConfig{EnableInbox: router.On})
		},
		"wrapped": func(s message.Subscriber) message.Subscriber {
			return router.Configure(wrapped{s}, unorderedQueue)
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := newBench(t)
				broker := gochannel.NewGoChannel(gochannel.Config{PreserveContext: true}, nil)
				msg := message.NewMessageWithContext(withWrapperTenant(t.Context()), "1", nil)

				got := b.retryOnce(t.Context(), t, wrap(broker), func() { require.NoError(t, broker.Publish("orders", msg)) })

				require.True(t, got.stored)
			})
		})
	}
}

func TestB12_BaggageIsAContextValueUnlessTheMetadataHasIt(t *testing.T) {
	former := otel.GetTextMapPropagator()
	otel.SetTextMapPropagator(propagation.Baggage{})
	t.Cleanup(func() { otel.SetTextMapPropagator(former) })

	tenant, err := baggage.Parse("tenant=acme")
	require.NoError(t, err)

	for name, test := range map[string]struct {
		header string
		stored bool
	}{
		"only in the context": {},
		"other value":         {header: "tenant=other"},
		"in the metadata":     {header: "tenant=acme", stored: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := newBench(t)
				queue := fake.NewQueue(1, 1)
				subscriber, err := message.MessageTransformSubscriberDecorator(func(msg *message.Message) {
					msg.Metadata.Set("baggage", test.header)
					msg.SetContext(baggage.ContextWithBaggage(msg.Context(), tenant))
				})(queue)
				require.NoError(t, err)

				got := b.retryOnce(t.Context(), t, router.Configure(subscriber, unorderedQueue), func() { queue.Send("1") })

				require.Equal(t, test.stored, got.stored)
			})
		})
	}
}
