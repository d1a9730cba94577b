package telemetry

import (
	"context"
	"sync/atomic"
	"time"

	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/trace"
	"go.opentelemetry.io/otel/trace/noop"
)

// Values of the attribute error.type that all spans share.
const (
	ErrorPanic = "panic"
	ErrorOther = "_OTHER"
)

// Tracer starts the spans of one messaging operation with the global tracer provider.
//
// # Spans
//
//   - "publish <topic>" (kind producer) covers one attempt to publish an outbox message.
//   - "process <topic>" (kind consumer) covers one delivery, including its immediate retries. The
//     handler's own spans are its children.
//   - "deliver <topic>" (kind consumer) covers one delivery from the inbox table, including the wait
//     for a free worker.
//
// With a propagator, each span is a child of the producer's span, and also links to it.
//
// Names and attributes follow OpenTelemetry's messaging conventions v1.44.0, and samplers see them
// when a span starts. They include the message ID, but never the payload. The kind of "publish"
// differs from the conventions, which recommend client for a span whose context is not sent with the
// message.
//
// Spans record their result in the attribute "watermill_inbox.outcome". A "process" span has one of
// these values:
//
//   - handled: The message was processed.
//   - duplicate: The message was skipped. The span also has the attribute "watermill_inbox.skipped".
//   - failed: The delivery failed. The span has the error status, even if the message was stored for
//     a retry and then acked.
//   - blocked: The message was stored until an earlier message with the same ordering key finishes.
//   - filtered: A middleware acked the message without running the handler.
//   - ignored: A cqrs processor has no handler for the message, which was acked without a record.
type Tracer struct {
	tracer              trace.Tracer
	operation           string
	kind                trace.SpanStartOption
	hasNoopProvider     bool                 // the provider is a noop.TracerProvider
	placeholderProvider trace.TracerProvider // set if the application has installed no provider yet

	// Root spans are skipped until skipRootsUntil, a time.Duration since created; see skipRootsPeriod.
	created        time.Time
	skipRootsUntil atomic.Int64
}

// skipRootsPeriod is how long a Tracer without a provider starts no root spans, after it has found that nothing records
// them. That saves the cost of a span for most messages. The Tracer cannot stop permanently: OpenTelemetry's automatic
// instrumentation records spans without a provider and can attach to the process at any time, and starting a span is
// the only way to detect it.
const skipRootsPeriod = time.Second

// NewTracer returns a tracer for an operation such as "process".
func NewTracer(operation string, kind trace.SpanKind) *Tracer {
	provider := otel.GetTracerProvider()
	_, isNoop := provider.(noop.TracerProvider)
	t := &Tracer{
		tracer:          provider.Tracer(Scope),
		operation:       operation,
		kind:            trace.WithSpanKind(kind),
		hasNoopProvider: isNoop,
		created:         time.Now(),
	}

	// OpenTelemetry returns a provider of this private type until the application installs one.
	if TypeName(provider) == "global.tracerProvider" {
		t.placeholderProvider = provider
	}

	return t
}

// Start starts a span as a child of the trace context in a message's metadata. describe returns the topic for the
// span's name, and its attributes. With a provider, Start calls describe first, so that samplers see its results.
// Without one, describe is called only if automatic instrumentation records the span.
func (t *Tracer) Start(
	ctx context.Context,
	metadata map[string]string,
	describe func() (topic string, attributes []attribute.KeyValue),
) (context.Context, trace.Span) {
	ctx = otel.GetTextMapPropagator().Extract(ctx, propagation.MapCarrier(metadata))

	noProviderYet := t.placeholderProvider != nil && otel.GetTracerProvider() == t.placeholderProvider
	if t.hasNoopProvider || noProviderYet {
		return t.startWithoutProvider(ctx, describe)
	}

	topic, attributes := describe()
	options := []trace.SpanStartOption{t.kind, trace.WithAttributes(attributes...)}

	// A remote parent comes from the message's metadata, so it is the producer's span. The span also links to it.
	if producer := trace.SpanContextFromContext(ctx); producer.IsRemote() {
		options = append(options, trace.WithLinks(trace.Link{SpanContext: producer}))
	}

	return t.tracer.Start(ctx, t.spanName(topic), options...)
}

// startWithoutProvider starts a span that only automatic instrumentation can record. It calls describe only if
// the span is recorded. If no instrumentation is attached, it sets t.skipRootsUntil; see skipRootsPeriod.
func (t *Tracer) startWithoutProvider(
	ctx context.Context,
	describe func() (string, []attribute.KeyValue),
) (context.Context, trace.Span) {
	now := time.Since(t.created)
	skipsRoots := now < time.Duration(t.skipRootsUntil.Load())
	// Only a span without a parent is skipped. If ctx has a span, such as that of an in-process publisher, returning
	// ctx unchanged would give that span to the handler.
	if skipsRoots && !trace.SpanContextFromContext(ctx).IsValid() {
		return ctx, noopSpan
	}

	ctx, span := t.tracer.Start(ctx, t.operation, t.kind)
	if span.IsRecording() {
		topic, attributes := describe()
		span.SetName(t.spanName(topic))
		span.SetAttributes(attributes...)
	} else if !span.SpanContext().IsValid() {
		// No instrumentation is attached. A span that a sampler has merely dropped would have an ID.
		t.skipRootsUntil.Store(int64(now + skipRootsPeriod))
	}

	return ctx, span
}

// noopSpan is the span that startWithoutProvider returns while it skips spans. It does nothing.
var noopSpan trace.Span = noop.Span{}

// spanName returns the name of a span: the tracer's operation, followed by topic unless it is empty.
func (t *Tracer) spanName(topic string) string {
	if topic == "" {
		return t.operation
	}
	return t.operation + " " + topic
}

// Fail gives a span the error status and the attribute error.type.
//
// # Span errors
//
// Every span with the error status has the attribute "error.type":
//
//   - For "publish" and "deliver", it is rejected, unavailable, busy, panic or _OTHER.
//   - For "process", it is permanent, timeout, transient (not counted as an attempt), panic or
//     _OTHER.
func Fail(span trace.Span, description, errorType string) {
	span.SetAttributes(attribute.String("error.type", errorType))
	span.SetStatus(codes.Error, description)
}
