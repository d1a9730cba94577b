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

func TestC12_SpanIsDescribedOnlyWithAProvider(t *testing.T) {
	tracer, calls := NewTracer("process", trace.SpanKindConsumer), 0
	start := func() {
		_, span := tracer.Start(t.Context(), nil, func() (string, []attribute.KeyValue) { calls++; return "orders", nil })
		span.End()
	}
	start()
	require.Zero(t, calls)

	defer otel.SetTracerProvider(noop.NewTracerProvider())
	otel.SetTracerProvider(sdktrace.NewTracerProvider(sdktrace.WithSampler(sdktrace.NeverSample())))
	start()
	require.Equal(t, 1, calls, "the sampler of a later provider needs the attributes")
}
