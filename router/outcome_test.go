package router_test

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"
	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	sdkmetric "go.opentelemetry.io/otel/sdk/metric"
	"go.opentelemetry.io/otel/sdk/metric/metricdata"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/router"
)

// startOutcomes starts a router that filters the message "filtered" and fails the message "failed".
func startOutcomes(t *testing.T, change ...func(*router.Config)) *bench {
	b := newBench(t, change...)
	b.AddMiddleware(func(next message.HandlerFunc) message.HandlerFunc {
		return func(msg *message.Message) ([]*message.Message, error) {
			if msg.UUID == "filtered" {
				return nil, nil
			}
			return next(msg)
		}
	})

	subscriber := router.Configure(b.subscriber(), router.SubscriberConfig{
		OrderingKey: func(*message.Message) string { return "order" },
		Retry:       router.Retry{Pauses: []time.Duration{time.Second}},
	})
	b.AddConsumerHandler("billing", "orders", subscriber, func(msg *message.Message) error {
		if msg.UUID == "failed" {
			return errors.New("unavailable")
		}
		return nil
	})

	testutil.Run(t, b)
	return b
}

func TestB12_C12_SpanHasTheOutcome(t *testing.T) {
	spans := tracetest.NewSpanRecorder()
	defer otel.SetTracerProvider(otel.GetTracerProvider())
	otel.SetTracerProvider(sdktrace.NewTracerProvider(sdktrace.WithSpanProcessor(spans)))

	synctest.Test(t, func(t *testing.T) {
		b := startOutcomes(t)
		for _, id := range []string{"a", "a", "filtered", "failed", "b"} {
			b.publish(t, "orders", id)
			synctest.Wait()
		}
		time.Sleep(time.Minute) // on the fake clock: the retry fails and releases its ordering key
	})

	var outcomes []string
	for _, span := range spans.Ended() {
		if span.Name() == "process orders" {
			attributes := attribute.NewSet(span.Attributes()...)
			outcome, _ := attributes.Value("watermill_inbox.outcome")
			outcomes = append(outcomes, outcome.AsString())
			require.Equal(t, outcome.AsString() == "failed", span.Status().Code == codes.Error, outcome.AsString())
		}
	}

	require.Len(t, outcomes, 7)
	require.Equal(t, []string{"handled", "duplicate", "filtered", "failed", "blocked"}, outcomes[:5])
	require.ElementsMatch(t, []string{"failed", "handled"}, outcomes[5:])
}

func TestB12_C12_StoredPublishedExcludesFailures(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		reader := sdkmetric.NewManualReader()
		b := startOutcomes(t, func(c *router.Config) {
			c.MeterProvider = sdkmetric.NewMeterProvider(sdkmetric.WithReader(reader))
		})
		for _, id := range []string{"a", "failed"} {
			b.acceptMessage(t, "billing", "orders", message.NewMessage(id, []byte("{}")))
		}

		time.Sleep(time.Minute) // on the fake clock: the retry fails too
		var all metricdata.ResourceMetrics
		require.NoError(t, reader.Collect(t.Context(), &all))

		totals := map[string]int64{}
		for _, scope := range all.ScopeMetrics {
			for _, m := range scope.Metrics {
				sum, _ := m.Data.(metricdata.Sum[int64])
				for _, point := range sum.DataPoints {
					totals[m.Name] += point.Value
				}
			}
		}

		require.EqualValues(t, 1, totals["watermill_inbox.dead"], totals)
		require.EqualValues(t, 1, totals["watermill_inbox.stored.published"], totals)
	})
}
