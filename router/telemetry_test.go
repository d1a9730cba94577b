package router_test

import (
	"context"
	"fmt"
	"slices"
	"testing"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"
	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/propagation"
	sdkmetric "go.opentelemetry.io/otel/sdk/metric"
	"go.opentelemetry.io/otel/sdk/metric/metricdata"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/router"
)

// C12: one trace covers the producer, the outbox, the broker and the handler. The backlog gauges are reported only
// while the router runs.
func TestC12_TraceThroughOutboxAndBroker(t *testing.T) {
	spans := tracetest.NewSpanRecorder()
	provider := sdktrace.NewTracerProvider(sdktrace.WithSpanProcessor(spans))
	before := otel.GetTracerProvider()
	propagator := otel.GetTextMapPropagator()
	otel.SetTracerProvider(provider)
	otel.SetTextMapPropagator(propagation.TraceContext{})
	t.Cleanup(func() {
		otel.SetTracerProvider(before)
		otel.SetTextMapPropagator(propagator)
	})

	reader := sdkmetric.NewManualReader()
	b := newBench(t, func(c *router.Config) {
		c.MeterProvider = sdkmetric.NewMeterProvider(sdkmetric.WithReader(reader))
	})
	handled := make(chan string, 1)
	b.AddConsumerHandler("billing", "orders", b.subscriber(), sendIDTo(handled))

	stop := testutil.Run(t, b)
	ctx, producer := provider.Tracer("test").Start(t.Context(), "place order")
	msg := message.NewMessageWithContext(ctx, "m", nil)
	require.NoError(t, b.cfg.UnitOfWork.Do(ctx, func(ctx context.Context) error {
		msg.SetContext(ctx)
		return b.outbox.Publisher().Publish("orders", msg)
	}))
	producer.End()
	require.Equal(t, "m", testutil.Receive(t, "a handled message", handled))

	for _, name := range []string{
		"watermill_inbox.outbox.depth",
		"watermill_inbox.outbox.oldest_age",
		"watermill_inbox.stored.depth",
		"watermill_inbox.stored.oldest_age",
	} {
		testutil.EventuallyNoError(t, "the gauge "+name, func() error {
			if names := metricNames(t, reader); !slices.Contains(names, name) {
				return fmt.Errorf("the metrics are %v", names)
			}
			return nil
		})
	}

	stop()

	parents := map[string]string{}
	for _, span := range spans.Ended() {
		parents[span.Name()] = span.Parent().SpanID().String()
	}

	own := producer.SpanContext().SpanID().String()
	require.Equal(t,
		map[string]string{"place order": "0000000000000000", "publish orders": own, "process orders": own}, parents)

	names := metricNames(t, reader)
	require.Contains(t, names, "watermill_inbox.handled")
	require.NotContains(t, names, "watermill_inbox.outbox.depth")
	require.NotContains(t, names, "watermill_inbox.stored.depth")
}

func metricNames(t *testing.T, reader *sdkmetric.ManualReader) (names []string) {
	var all metricdata.ResourceMetrics
	require.NoError(t, reader.Collect(t.Context(), &all))
	for _, scope := range all.ScopeMetrics {
		for _, m := range scope.Metrics {
			names = append(names, m.Name)
		}
	}
	return names
}
