package tracing_test

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"
	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/propagation"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"
	"go.opentelemetry.io/otel/trace"
	"go.opentelemetry.io/otel/trace/noop"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/observe/telemetry"
	"github.com/watermill-inbox/watermill-inbox/internal/stage/inboxkey"
	"github.com/watermill-inbox/watermill-inbox/internal/stage/tracing"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/stagetest"
	"github.com/watermill-inbox/watermill-inbox/middleware"
)

// traces installs a recording tracer provider for the test. It sets the global provider, because the library uses it.
func traces(t *testing.T) (*tracetest.SpanRecorder, trace.Tracer) {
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

	return spans, provider.Tracer("test")
}

// C12, A12: the delivery span is a child of the producer's span and the parent of the handler's spans. It records
// skips and failures, but never the payload.
func TestC12_ConsumerSpanIsTheProducersChild(t *testing.T) {
	b := stagetest.NewBench(t)
	spans, tracer := traces(t)
	ctx, producer := tracer.Start(t.Context(), "place order")
	carrier := propagation.MapCarrier{}
	otel.GetTextMapPropagator().Inject(ctx, carrier)
	producer.End()

	s := stagetest.StartRouter(t, func(msg *message.Message) error {
		_, own := tracer.Start(msg.Context(), "charge")
		own.End()
		if msg.UUID == "bad" {
			return stagetest.ErrPlanned
		}
		return stagetest.WriteEffect(msg)
	}, append([]message.HandlerMiddleware{tracing.Spans(inboxkey.Config(b.Config))}, b.Chain()...)...)

	for _, id := range []string{"m", "m", "bad"} {
		msg := message.NewMessage(id, []byte("secret"))
		msg.Metadata = message.Metadata(carrier)
		require.Equal(t, id == "m", s.Deliver(t, msg), "whether %s is acked", id)
	}

	var deliveries []sdktrace.ReadOnlySpan
	for _, span := range spans.Ended() {
		if span.SpanKind() == trace.SpanKindConsumer {
			deliveries = append(deliveries, span)
		}
	}

	require.Len(t, deliveries, 3)

	for _, span := range deliveries {
		require.Equal(t, "process topic", span.Name())
		require.Equal(t, producer.SpanContext().SpanID(), span.Parent().SpanID())
		for _, a := range span.Attributes() {
			require.NotContains(t, fmt.Sprint(a.Value.AsInterface()), "secret")
		}
	}

	require.Contains(t, deliveries[0].Attributes(), attribute.String("messaging.destination.name", "topic"))
	require.Contains(t, deliveries[0].Attributes(), attribute.String("messaging.message.id", "m"))
	require.Contains(t, deliveries[0].Attributes(), attribute.String("messaging.consumer.group.name", "consumer"))
	require.NotContains(t, deliveries[0].Attributes(), attribute.String("watermill_inbox.consumer", "consumer"), "only Kafka spans need it")
	require.Contains(t, deliveries[1].Attributes(), attribute.Bool("watermill_inbox.skipped", true))
	require.Equal(t, codes.Error, deliveries[2].Status().Code)

	for _, span := range spans.Ended() {
		if span.Name() == "charge" {
			require.Equal(t, "process topic", parentOf(span, deliveries).Name())
		}
	}

	b.RequireCounts(t, "consumer", map[string]int64{
		"watermill_inbox.handled":   1,
		"watermill_inbox.skipped":   1,
		"watermill_inbox.failed":    1,
		"watermill_inbox.abandoned": 1,
	})
}

func parentOf(span sdktrace.ReadOnlySpan, among []sdktrace.ReadOnlySpan) sdktrace.ReadOnlySpan {
	for _, candidate := range among {
		if candidate.SpanContext().SpanID() == span.Parent().SpanID() {
			return candidate
		}
	}
	return nil
}

// The limits apply to the whole chain, with tracing turned off.
func TestAllocationsOfADelivery(t *testing.T) {
	testutil.Extended(t) // the core tier compiles without inlining, which adds allocations

	// The default provider keeps recording once another test has installed a provider.
	before := otel.GetTracerProvider()
	otel.SetTracerProvider(noop.NewTracerProvider())
	t.Cleanup(func() { otel.SetTracerProvider(before) })

	work := fake.NewUnitOfWork()
	for name, c := range map[string]struct {
		outcome inbox.Outcome
		most    float64
	}{
		"fresh":     {outcome: inbox.Fresh, most: 25},
		"duplicate": {outcome: inbox.Duplicate, most: 25},
	} {
		handler := stagetest.Benchmarked(work, stagetest.FixedResultStore{Outcome: c.outcome})
		msg := message.NewMessage(strings.Repeat("m", 26), nil)
		ctx := t.Context()

		allocations := testing.AllocsPerRun(100, func() {
			msg.SetContext(ctx)
			_, _ = handler(msg)
		})

		require.LessOrEqual(t, allocations, c.most, name)
		t.Logf("%s: %v", name, allocations)
	}
}

func TestC12_SpanClassifiesItsError(t *testing.T) {
	for want, err := range map[string]error{
		"transient":          inbox.ErrInterrupted,
		"permanent":          middleware.Permanent(stagetest.ErrPlanned),
		"timeout":            context.DeadlineExceeded,
		telemetry.ErrorOther: stagetest.ErrPlanned,
	} {
		t.Run(want, func(t *testing.T) {
			spans, _ := traces(t)

			got := stagetest.Call(t, tracing.Spans(inboxkey.Config{})(stagetest.Returning(err)), "m")

			require.Equal(t, err, got)
			require.Contains(t, spans.Ended()[0].Attributes(), attribute.String("error.type", want))
		})
	}
}
