package router_test

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/propagation"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"
	"go.opentelemetry.io/otel/trace"
	"go.opentelemetry.io/otel/trace/noop"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
)

// These tests follow https://github.com/open-telemetry/semantic-conventions/blob/v1.44.0/docs/messaging/messaging-spans.md.

func spanAttribute(attributes []attribute.KeyValue, key attribute.Key) string {
	for _, a := range attributes {
		if a.Key == key {
			return a.Value.AsString()
		}
	}
	return ""
}

// conventionSampler checks each span at its start.
type conventionSampler struct{ t *testing.T }

func (conventionSampler) Description() string { return "conventions" }

func (s conventionSampler) ShouldSample(p sdktrace.SamplingParameters) sdktrace.SamplingResult {
	get := func(key attribute.Key) string { return spanAttribute(p.Attributes, "messaging."+key) }
	assert.Equal(s.t, get("operation.name")+" orders", p.Name)
	assert.Equal(s.t, "orders", get("destination.name"), p.Name)
	assert.NotEmpty(s.t, get("system"), p.Name)
	assert.NotEmpty(s.t, get("message.id"), p.Name)

	kinds := map[string]trace.SpanKind{"send": trace.SpanKindProducer, "process": trace.SpanKindConsumer}
	assert.Equal(s.t, kinds[get("operation.type")], p.Kind, p.Name)
	assert.Equal(s.t, p.Kind == trace.SpanKindConsumer, get("consumer.group.name") == "billing", p.Name)

	if assert.Len(s.t, p.Links, 1, p.Name) {
		assert.Equal(s.t, producerSpanID, p.Links[0].SpanContext.SpanID().String())
	}

	return sdktrace.SamplingResult{Decision: sdktrace.RecordAndSample}
}

const producerSpanID = "00000000000000ab"

// checkedSpans checks the spans of a scenario, and returns each as "operation/message ID/error type".
func checkedSpans(t *testing.T, scenario func(*testing.T)) (results []string) {
	spans := tracetest.NewSpanRecorder()
	defer otel.SetTracerProvider(otel.GetTracerProvider())
	defer otel.SetTextMapPropagator(otel.GetTextMapPropagator())

	// The default provider permanently delegates to its first successor.
	otel.SetTracerProvider(noop.NewTracerProvider())
	sampler := sdktrace.WithSampler(conventionSampler{t})
	otel.SetTracerProvider(sdktrace.NewTracerProvider(sdktrace.WithSpanProcessor(spans), sampler))
	otel.SetTextMapPropagator(propagation.TraceContext{})

	synctest.Test(t, scenario)
	assert.Len(t, spans.Ended(), len(spans.Started()))

	for _, span := range spans.Ended() {
		get := func(key attribute.Key) string { return spanAttribute(span.Attributes(), key) }
		result := fmt.Sprintf("%s/%s/%s", get("messaging.operation.name"), get("messaging.message.id"),
			get("error.type"))
		assert.Equal(t, span.Status().Code == codes.Error, get("error.type") != "", result)

		results = append(results, result)
	}

	return results
}

// appendTraced enqueues messages that continue the producer's trace.
func (b *bench) appendTraced(t *testing.T, ids ...string) {
	for _, id := range ids {
		require.NoError(t, b.cfg.UnitOfWork.Do(t.Context(), func(ctx context.Context) error {
			msg := message.NewMessageWithContext(ctx, id, nil)
			msg.Metadata.Set("traceparent", "00-000000000000000000000000000000cd-"+producerSpanID+"-01")
			return b.outbox.Publisher().Publish("orders", msg)
		}))
	}
}

// choosyPublisher rejects the message "rejected", and panics at the message "fatal".
type choosyPublisher struct{ message.Publisher }

func (p choosyPublisher) Publish(topic string, messages ...*message.Message) error {
	switch messages[0].UUID {
	case "rejected":
		return outboxstore.ErrRejected
	case "fatal":
		panic("planned")
	}
	return p.Publisher.Publish(topic, messages...)
}

type panickingEachPublisher struct{ choosyPublisher }

func (panickingEachPublisher) PublishEach(string, ...*message.Message) []error { panic("planned") }

func TestC12_SpansFollowTheMessagingConventions(t *testing.T) {
	spans := checkedSpans(t, func(t *testing.T) {
		b := newBench(t, func(c *router.Config) {
			c.Publisher = choosyPublisher{c.Publisher}
			c.Retry.Pauses = []time.Duration{time.Second}
			c.Retry.Aside = router.On
		})

		exited := false
		b.AddConsumerHandler("billing", "orders", b.subscriber(), func(msg *message.Message) error {
			switch msg.UUID {
			case "fails":
				return errors.New("planned")
			case "invalid":
				return middleware.Permanent(errors.New("planned"))
			case "slow":
				return context.DeadlineExceeded
			case "panics":
				panic("planned")
			case "exits":
				exited = !exited
				if exited {
					runtime.Goexit()
				}
			}

			return nil
		})

		testutil.Run(t, b)
		b.appendTraced(t, "ok", "fails", "invalid", "slow", "panics", "exits", "rejected")
		time.Sleep(time.Minute) // on the fake clock
	})

	assert.Subset(t, spans, []string{
		"publish/ok/",
		"publish/rejected/rejected",
		"deliver/fails/_OTHER",
		"process/ok/",
		"process/fails/_OTHER",
		"process/invalid/permanent",
		"process/slow/timeout",
		"process/panics/panic",
		"process/exits/panic",
	})
}

func TestC12_SpanOfAPanickingPublisherFails(t *testing.T) {
	for _, publisher := range []message.Publisher{choosyPublisher{}, panickingEachPublisher{}} {
		t.Run(fmt.Sprintf("%T", publisher), func(t *testing.T) {
			spans := checkedSpans(t, func(t *testing.T) {
				b := prepareBench(t)
				b.appendTraced(t, "fatal", "rejected")
				forwarder, err := outboxstore.NewForwarder(b.outbox, publisher, outboxstore.ForwarderConfig{Workers: 1})
				require.NoError(t, err)
				require.Panics(t, func() { _ = forwarder.Run(t.Context()) })
			})

			assert.Contains(t, spans, "publish/fatal/panic")
		})
	}
}
