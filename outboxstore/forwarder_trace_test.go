package outboxstore_test

import (
	"context"
	"fmt"
	"testing"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"
	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/propagation"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/testdb"
)

// localPublisher is declared here because spans are attributed to the package of the publisher's type.
type localPublisher struct{ fake.Publisher }

// C12: the producer's trace context is propagated in the metadata and is the parent of the publish span. The span
// contains neither the payload nor the lease token.
func TestC12_TraceOfTheProducer(t *testing.T) {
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

	work := testdb.New(t).Work
	outbox := outboxstore.New(work)
	ctx, producer := provider.Tracer("test").Start(t.Context(), "place order")
	require.NoError(t, work.Do(ctx, func(ctx context.Context) error {
		return outbox.Publisher().Publish("orders", message.NewMessageWithContext(ctx, "m", []byte("secret")))
	}))
	producer.End()

	publisher := &localPublisher{}
	forwarder, err := outboxstore.NewForwarder(outbox, publisher, outboxstore.ForwarderConfig{})
	require.NoError(t, err)
	n, err := forwarder.RunOnce(t.Context())
	require.NoError(t, err)

	require.Equal(t, 1, n)
	require.Contains(t, publisher.Messages()[0].Metadata["traceparent"], producer.SpanContext().TraceID().String())

	ended := spans.Ended()
	publish := ended[len(ended)-1]
	require.Equal(t, "publish orders", publish.Name())
	require.Subset(t, publish.Attributes(), []attribute.KeyValue{
		attribute.String("messaging.system", "outboxstore_test"),
		attribute.String("messaging.operation.name", "publish"),
		attribute.String("messaging.operation.type", "send"),
		attribute.String("messaging.destination.name", "orders"),
	})
	require.Equal(t, producer.SpanContext().SpanID(), publish.Parent().SpanID())

	for _, a := range publish.Attributes() {
		require.NotContains(t, fmt.Sprint(a.Value.AsInterface()), "secret")
	}
}
