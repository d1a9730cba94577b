package telemetry

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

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

// attachable records spans once it has a Tracer, like the global tracer under automatic instrumentation.
type attachable struct{ trace.Tracer }

func TestC12_IdleTracerNoticesAutomaticInstrumentation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		global := &attachable{noop.Tracer{}}
		tracer := &Tracer{tracer: global, kind: trace.WithSpanKind(trace.SpanKindConsumer), placeholderProvider: otel.GetTracerProvider(), created: time.Now()}
		start := func(ctx context.Context) (context.Context, trace.Span) {
			return tracer.Start(ctx, nil, func() (string, []attribute.KeyValue) { return "orders", nil })
		}
		start(t.Context())
		ctx, _ := start(t.Context())
		require.Same(t, t.Context(), ctx)

		recording := sdktrace.NewTracerProvider().Tracer("application")
		ctx, _ = recording.Start(t.Context(), "publish")
		ctx, _ = start(ctx)
		require.False(t, trace.SpanFromContext(ctx).IsRecording(), "a handler must not get the publisher's span")

		global.Tracer = recording
		time.Sleep(skipRootsPeriod)
		for range 2 {
			_, span := start(t.Context())
			require.True(t, span.IsRecording())
		}
	})
}
