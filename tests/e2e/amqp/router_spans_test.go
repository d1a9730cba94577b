package amqp_test

import (
	"context"
	"fmt"
	"testing"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"
	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/attribute"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"
	"go.opentelemetry.io/otel/trace/noop"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/router/rabbitmq"
	"github.com/watermill-inbox/watermill-inbox/testdb"
)

// The tracer provider is global, so this test is not parallel.
func TestC12_SpansNameTheBrokerInsideAWrapper(t *testing.T) {
	spans := tracetest.NewSpanRecorder()
	otel.SetTracerProvider(sdktrace.NewTracerProvider(sdktrace.WithSpanProcessor(spans)))
	defer otel.SetTracerProvider(noop.NewTracerProvider())

	cfg := queueConfig(t)
	queue := topic()
	work := testdb.New(t).Work
	declare(t, bare(t, cfg.Connection.AmqpURI), queue)
	outbox := outboxstore.New(work)
	require.NoError(t, work.Do(t.Context(), func(ctx context.Context) error { return outbox.Stage(ctx, queue, messages(1)...) }))

	publisher := struct{ message.Publisher }{newPublisher(t, rabbitmq.PublisherConfig{Config: cfg})}
	subscriber := struct{ message.Subscriber }{newSubscriber(t, rabbitmq.SubscriberConfig{Config: cfg})}
	r, err := router.New(router.Config{Inbox: inboxstore.New(work), Outbox: outbox, Publisher: publisher}, watermill.NopLogger{})
	require.NoError(t, err)

	r.AddConsumerHandler("billing", queue, subscriber, func(*message.Message) error { return nil })
	stop := testutil.Run(t, r)
	testutil.EventuallyNoError(t, "the ended spans", func() error {
		if got := len(spans.Ended()); got < 2 {
			return fmt.Errorf("got %d, want at least 2", got)
		}
		return nil
	}, promptly)

	stop()

	for _, span := range spans.Ended() {
		require.Contains(t, span.Attributes(), attribute.String("messaging.system", "rabbitmq"), span.Name())
	}
}
