package telemetry

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/attribute"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/trace"
	"go.opentelemetry.io/otel/trace/noop"
)

func TestC12_SystemNames(t *testing.T) {
	for component, want := range map[string]string{
		"sqs.Subscriber": "aws_sqs", "sns.Publisher": "aws.sns", "googlecloud.Subscriber": "gcp_pubsub",
		"amqp.Publisher": "rabbitmq", "rabbitmq.Subscriber": "rabbitmq", "kafka.Publisher": "kafka",
	} {
		assert.Equal(t, want, System(component))
		assert.Equal(t, want, System("main.wrapper", component))
	}
	assert.Equal(t, "nats", System("nats.Subscriber", ""))
}

func TestC12_SpanIsDescribedUnlessTracingIsOff(t *testing.T) {
	calls := 0
	start := func(provider trace.TracerProvider) {
		otel.SetTracerProvider(provider)
		_, span := NewTracer("process", trace.SpanKindConsumer).Start(t.Context(), nil, func() (string, []attribute.KeyValue) { calls++; return "orders", nil })
		span.End()
	}
	defer otel.SetTracerProvider(noop.NewTracerProvider())
	start(noop.NewTracerProvider())
	require.Zero(t, calls)

	start(sdktrace.NewTracerProvider(sdktrace.WithSampler(sdktrace.NeverSample())))
	require.Equal(t, 1, calls, "the sampler needs the attributes")
}
