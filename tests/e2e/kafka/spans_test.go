//go:build extended

package kafka_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/attribute"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"
	"go.opentelemetry.io/otel/trace/noop"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/stage/inboxkey"
	"github.com/watermill-inbox/watermill-inbox/internal/stage/tracing"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/router/kafka"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/fixture"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/kafkatest"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// The tests in this file are not parallel, because they set the global tracer provider.

// kafkaAttributes holds the Kafka attributes of a span as text. An absent attribute is empty.
type kafkaAttributes struct{ group, partition, offset, tombstone string }

// spanLog collects the spans that end during a test.
type spanLog struct {
	t        *testing.T
	recorder *tracetest.SpanRecorder
}

func recordSpans(t *testing.T) spanLog {
	// The default provider permanently delegates to its first successor, so that must not be the recording provider.
	otel.SetTracerProvider(noop.NewTracerProvider())
	t.Cleanup(func() { otel.SetTracerProvider(noop.NewTracerProvider()) })

	recorder := tracetest.NewSpanRecorder()
	otel.SetTracerProvider(sdktrace.NewTracerProvider(sdktrace.WithSpanProcessor(recorder)))
	return spanLog{t: t, recorder: recorder}
}

// await waits for the nth span of an operation on a message, counted from 1, and returns its Kafka attributes.
func (l spanLog) await(operation, id string, nth int) kafkaAttributes {
	l.t.Helper()

	var found []kafkaAttributes
	testutil.Eventually(l.t, fmt.Sprintf("%s span %d of %s", operation, nth, id), func() bool {
		found = l.find(operation, id)
		return len(found) >= nth
	})

	return found[nth-1]
}

func (l spanLog) find(operation, id string) (found []kafkaAttributes) {
	for _, span := range l.recorder.Ended() {
		values := map[string]string{}
		for _, a := range span.Attributes() {
			values[strings.TrimPrefix(string(a.Key), "messaging.")] = fmt.Sprint(a.Value.AsInterface())
		}

		if values["operation.name"] == operation && values["message.id"] == id {
			found = append(found, kafkaAttributes{
				group:     values["consumer.group.name"],
				partition: values["destination.partition.id"],
				offset:    values["kafka.offset"],
				tombstone: values["kafka.message.tombstone"],
			})
		}
	}

	return found
}

// sendValueAndTombstone appends three records to partition 1: "value", "empty" and "tombstone".
func (s *service) sendValueAndTombstone() {
	value := keyed("value")
	empty := keyed("empty")
	empty.Value = []byte{}
	tombstone := keyed("tombstone")
	tombstone.Value = nil

	for _, record := range []*kgo.Record{value, empty, tombstone} {
		record.Partition = 1
		s.Produce(s.t, record)
	}
}

// assertProcessSpans checks the nth span of each record from [service.sendValueAndTombstone].
func (s *service) assertProcessSpans(spans spanLog, nth int) {
	s.t.Helper()
	assert.Equal(s.t, kafkaAttributes{group: s.Name, partition: "1", offset: "0"}, spans.await("process", "value", nth))
	assert.Equal(s.t, kafkaAttributes{group: s.Name, partition: "1", offset: "1"}, spans.await("process", "empty", nth))
	assert.Equal(s.t, kafkaAttributes{group: s.Name, partition: "1", offset: "2", tombstone: "true"}, spans.await("process", "tombstone", nth))
}

func TestC12_SpansOfADeliveryAndItsRetryDescribeTheRecord(t *testing.T) {
	for name, subscriber := range map[string]func(*service) message.Subscriber{
		"package kafka":   (*service).native,
		"watermill-kafka": (*service).watermill,
		"wrapped":         func(s *service) message.Subscriber { return struct{ message.Subscriber }{s.native()} },
		"Parallel":        func(s *service) message.Subscriber { return router.Parallel(s.native(), 2) },
	} {
		t.Run(name, func(t *testing.T) {
			spans := recordSpans(t)
			s := newService(t, kafkatest.New(t, 2))
			s.sendValueAndTombstone()

			// With separate keys, no record waits behind another, also under watermill-kafka.
			byID := router.SubscriberConfig{OrderingKey: func(msg *message.Message) string { return msg.UUID }}
			fixed := new(atomic.Bool)
			s.run(router.Configure(subscriber(s), byID), func(*message.Message) error {
				if !fixed.Load() {
					return errors.New("planned")
				}
				return nil
			})
			s.assertProcessSpans(spans, 1)

			fixed.Store(true)
			s.retryNow()
			s.assertProcessSpans(spans, 2)
		})
	}
}

func TestC12_EachMessageOfABatchHasTheSpanOfItsRecord(t *testing.T) {
	spans := recordSpans(t)
	s := newService(t, kafkatest.New(t, 2))
	s.sendValueAndTombstone()

	s.start(router.Config{}, func(r *router.Router) {
		r.AddBatchHandler("c", s.Name, s.native(), router.BatchConfig{MaxMessages: 3, Wait: fixture.Timeout / 2},
			func(_ context.Context, batch []*message.Message) ([]*message.Message, error) {
				assert.Len(t, batch, 3)
				return nil, nil
			})
	})

	s.assertProcessSpans(spans, 1)
}

func TestC12_SpansDescribeTheRecordWithoutPackageRouter(t *testing.T) {
	spans := recordSpans(t)
	s := newService(t, kafkatest.New(t, 2))
	s.sendValueAndTombstone()

	r, err := message.NewRouter(message.RouterConfig{}, s.log)
	require.NoError(t, err)
	r.AddMiddleware(tracing.Spans(inboxkey.Config{}))
	r.AddConsumerHandler("c", s.Name, s.native(), succeed)
	testutil.Run(t, r)

	s.assertProcessSpans(spans, 1)
}

// invertingUnmarshaler gives a payload to a tombstone, and none to any other record.
type invertingUnmarshaler struct{}

func (invertingUnmarshaler) Unmarshal(record *kgo.Record) (*message.Message, error) {
	msg, err := kafka.DefaultMarshaler{}.Unmarshal(record)
	if err != nil {
		return nil, err
	}

	msg.Payload = nil
	if record.Value == nil {
		msg.Payload = []byte("deleted")
	}

	return msg, nil
}

func TestC12_TombstoneDoesNotDependOnACustomUnmarshalersPayload(t *testing.T) {
	spans := recordSpans(t)
	s := newService(t, kafkatest.New(t, 2))
	s.sendValueAndTombstone()

	s.run(s.subscriber(kafka.SubscriberConfig{Unmarshaler: invertingUnmarshaler{}}), func(*message.Message) error {
		return errors.New("planned")
	})
	s.assertProcessSpans(spans, 1)

	s.retryNow()
	assert.Equal(t, kafkaAttributes{group: s.Name, partition: "1", offset: "0"}, spans.await("process", "value", 2))
}

func TestC12_SpanOfAnAcceptedMessageHasNoKafkaAttributes(t *testing.T) {
	spans := recordSpans(t)
	s := newService(t, kafkatest.New(t, 1))
	accepted := outboxstore.Envelope{Topic: s.Name, Message: message.NewMessage("accepted", nil)}
	_, err := s.store.AcceptOwn(t.Context(), inboxstore.Envelope{Consumer: "c", Envelope: accepted})
	require.NoError(t, err)

	s.run(s.native(), succeed)

	assert.Zero(t, spans.await("process", "accepted", 1))
}

func TestC12_KafkaSpanNamesTheConsumerBesideTheGroup(t *testing.T) {
	spans := recordSpans(t)
	s := newService(t, kafkatest.New(t, 1))
	s.Produce(t, keyed("value"))

	s.run(s.native(), succeed)
	spans.await("process", "value", 1)

	assert.Contains(t, spans.recorder.Ended()[0].Attributes(), attribute.String("watermill_inbox.consumer", "c"))
}

func TestC12_PublishingFromAHandlerDoesNotChangeItsSpan(t *testing.T) {
	spans := recordSpans(t)
	s := newService(t, kafkatest.New(t, 2))
	s.sendValueAndTombstone()

	other := kafkatest.New(t, 1)
	publisher := pubOpen(t, other, kafka.PublisherConfig{})
	s.start(router.Config{}, func(r *router.Router) {
		r.AddConsumerHandler("c", s.Name, s.native(), func(msg *message.Message) error {
			return publisher.Publish(other.Name, message.NewMessageWithContext(msg.Context(), msg.UUID, nil))
		})
	})

	pubRead(t, other, 3)
	s.assertProcessSpans(spans, 1)
}

// forward appends messages to a new outbox, and starts a forwarder for it.
func forward(t *testing.T, publisher message.Publisher, topic string, messages []*message.Message) {
	store := outboxstore.New(uow.New(uow.SQLX(fixture.OpenSQLite(t)), dialect.SQLite))
	for _, msg := range messages {
		_, err := store.AppendOwn(t.Context(), outboxstore.FromMessage(topic, msg))
		require.NoError(t, err)
	}

	fixture.StartForwarder(t, store, publisher, outboxstore.ForwarderConfig{})
}

func TestC12_PublishSpansDescribeTheRecord(t *testing.T) {
	t.Run("with an ordering key", func(t *testing.T) {
		spans := recordSpans(t)
		topic := kafkatest.New(t, 2)
		messages := pubMessages("b/value", "b/tombstone")
		messages[1].Payload = nil

		forward(t, pubOpen(t, topic, kafka.PublisherConfig{}), topic.Name, messages)

		assert.Equal(t, kafkaAttributes{partition: "1", offset: "0"}, spans.await("publish", "b/value", 1))
		assert.Equal(t, kafkaAttributes{partition: "1", offset: "1", tombstone: "true"}, spans.await("publish", "b/tombstone", 1))
	})

	t.Run("several messages in one call", func(t *testing.T) {
		spans := recordSpans(t)
		topic := kafkatest.New(t, 2)
		messages := pubMessages("1", "2", "3", "4")

		forward(t, pubOpen(t, topic, kafka.PublisherConfig{}), topic.Name, messages)

		for _, record := range pubRead(t, topic, len(messages)) {
			want := kafkaAttributes{partition: fmt.Sprint(record.Partition), offset: fmt.Sprint(record.Offset)}
			assert.Equal(t, want, spans.await("publish", string(record.Value), 1))
		}
	})

	t.Run("a rejected message has no position", func(t *testing.T) {
		spans := recordSpans(t)
		topic := kafkatest.New(t, 1)
		oversized := message.NewMessage("oversized", make([]byte, 2048))
		publisher := pubOpen(t, topic, kafka.PublisherConfig{Options: []kgo.Opt{kgo.ProducerBatchMaxBytes(1024)}})

		forward(t, publisher, topic.Name, []*message.Message{oversized})

		assert.Zero(t, spans.await("publish", "oversized", 1))
	})

	t.Run("a record in another topic is not described", func(t *testing.T) {
		spans := recordSpans(t)
		topic := kafkatest.New(t, 1)
		redirect := pubMarshaler(func(msg *message.Message) (*kgo.Record, error) {
			return &kgo.Record{Topic: topic.Name, Value: msg.Payload}, nil
		})

		forward(t, pubOpen(t, topic, kafka.PublisherConfig{Marshaler: redirect}), "orders", pubMessages("1"))

		pubRequire(t, topic, "1")
		assert.Zero(t, spans.await("publish", "1", 1))
	})
}
