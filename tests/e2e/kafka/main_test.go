//go:build extended

// Package kafka_test tests package router/kafka on kfake, or on the cluster in kafkatest.Variable.
package kafka_test

import (
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/IBM/sarama"
	wmkafka "github.com/ThreeDotsLabs/watermill-kafka/v3/pkg/kafka"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/rcrowley/go-metrics"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
	"go.opentelemetry.io/otel/sdk/metric"
	"go.opentelemetry.io/otel/sdk/metric/metricdata"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/testlog"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/router/kafka"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/fixture"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/kafkatest"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

func TestMain(m *testing.M) {
	metrics.UseNilMetrics = true // sarama's metrics start a goroutine that never ends
	servicetest.VerifyTestMain(m)
}

// service is a consumer "c" of a topic, whose replicas share a SQLite database.
type service struct {
	*kafkatest.Topic
	t      *testing.T
	store  *inboxstore.Store
	log    *testlog.Logger
	reader *metric.ManualReader

	mu        sync.Mutex
	processed []string
}

func newService(t *testing.T, topic *kafkatest.Topic) *service {
	s := &service{Topic: topic, t: t, log: testlog.New()}
	s.store = inboxstore.New(uow.New(uow.SQL(fixture.OpenSQLite(t).DB), dialect.SQLite))
	return s
}

func (s *service) subscriber(cfg kafka.SubscriberConfig) *kafka.Subscriber {
	cfg.Brokers = s.Brokers
	cfg.ConsumerGroup = s.Name
	cfg.Options = append(cfg.Options, kgo.HeartbeatInterval(100*time.Millisecond), kgo.MetadataMinAge(50*time.Millisecond),
		kgo.RetryBackoffFn(func(int) time.Duration { return 100 * time.Millisecond }))
	subscriber, err := kafka.NewSubscriber(cfg, s.log)
	require.NoError(s.t, err)
	s.t.Cleanup(func() { require.NoError(s.t, subscriber.Close()) })
	return subscriber
}

func (s *service) native() message.Subscriber { return s.subscriber(kafka.SubscriberConfig{}) }

func (s *service) watermill() message.Subscriber {
	cfg := wmkafka.DefaultSaramaSubscriberConfig()
	cfg.Consumer.Offsets.Initial = sarama.OffsetOldest
	cfg.Consumer.MaxWaitTime = 100 * time.Millisecond
	subscriber, err := wmkafka.NewSubscriber(wmkafka.SubscriberConfig{
		Brokers: s.Brokers, ConsumerGroup: s.Name, Unmarshaler: wmkafka.DefaultMarshaler{}, OverwriteSaramaConfig: cfg,
	}, s.log)
	require.NoError(s.t, err)
	return subscriber
}

func (s *service) subscribe(subscriber message.Subscriber) <-chan *message.Message {
	messages, err := subscriber.Subscribe(s.t.Context(), s.Name)
	require.NoError(s.t, err)
	return messages
}

// run starts a replica, whose failed messages wait for [service.retryNow].
func (s *service) run(subscriber message.Subscriber, handle message.NoPublishHandlerFunc) (stop func()) {
	return s.start(router.Config{Strict: true}, func(r *router.Router) { r.AddConsumerHandler("c", s.Name, subscriber, s.recording(handle)) })
}

func (s *service) recording(handle message.NoPublishHandlerFunc) message.NoPublishHandlerFunc {
	return func(msg *message.Message) error {
		if err := handle(msg); err != nil {
			return err
		}
		s.mu.Lock()
		defer s.mu.Unlock()
		s.processed = append(s.processed, msg.UUID)
		return nil
	}
}

func (s *service) newRouter(cfg router.Config) *router.Router {
	s.reader = metric.NewManualReader()
	cfg.MeterProvider = metric.NewMeterProvider(metric.WithReader(s.reader))
	cfg.Inbox = s.store
	cfg.EnableOutbox = router.Off
	cfg.AcceptWarnings = []string{"database_can_lose_messages"}
	cfg.Retry.Tries = 1

	if cfg.DeadLetter.Topic == "" {
		cfg.Retry.Pauses = []time.Duration{time.Hour}
	}

	r, err := router.New(cfg, s.log)
	require.NoError(s.t, err)
	return r
}

// start is like run, but the caller configures the router and adds its handlers.
func (s *service) start(cfg router.Config, add func(*router.Router)) (stop func()) {
	r := s.newRouter(cfg)
	add(r)
	return testutil.Run(s.t, r)
}

func succeed(*message.Message) error { return nil }

// keyed returns a record with the ID, whose first letter is its key.
func keyed(id string) *kgo.Record {
	return &kgo.Record{Key: []byte(id[:1]), Value: []byte(id), Headers: []kgo.RecordHeader{{Key: kafka.UUIDHeaderKey, Value: []byte(id)}}}
}

// send appends the records of [keyed] to partition 0.
func (s *service) send(ids ...string) {
	for _, id := range ids {
		s.Produce(s.t, keyed(id))
	}
}

func (s *service) await(what string, condition func() bool) {
	s.t.Helper()
	testutil.Eventually(s.t, what, condition, testutil.Showing(s.log.String))
}

// awaitProcessed waits for n successful handler runs, and returns the IDs of all such runs.
func (s *service) awaitProcessed(n int) (ids []string) {
	s.t.Helper()
	testutil.EventuallyNoError(s.t, fmt.Sprint(n, " processed messages"), func() error {
		s.mu.Lock()
		defer s.mu.Unlock()
		ids = slices.Clone(s.processed)
		if len(ids) < n {
			return fmt.Errorf("got %d: %q", len(ids), ids)
		}
		return nil
	}, testutil.Showing(s.log.String))
	return ids
}

func (s *service) awaitStored(want inboxstore.Stored) {
	s.t.Helper()
	testutil.EventuallyNoError(s.t, "the stored messages", func() error {
		stored, err := s.store.Stored(s.t.Context(), "c")
		if err == nil && stored != want {
			return fmt.Errorf("got %+v, want %+v", stored, want)
		}
		return err
	}, testutil.Showing(s.log.String))
}

func (s *service) awaitCommitted(offset int64) {
	s.t.Helper()
	testutil.EventuallyEqual(s.t, "the committed offset", offset, func() int64 {
		return s.Committed(s.t, s.Name)
	}, testutil.Showing(s.log.String))
}

func (s *service) awaitLag(records int64) {
	s.t.Helper()
	testutil.EventuallyEqual(s.t, "the lag metric", records, s.lag, testutil.Showing(s.log.String))
}

func (s *service) retryNow() {
	_, err := s.store.RetryAllNow(s.t.Context(), inboxstore.DeadFilter{Consumer: "c"})
	require.NoError(s.t, err)
}

// lag returns the lag metric of the latest replica's only partition, or -1.
func (s *service) lag() int64 {
	var collected metricdata.ResourceMetrics
	require.NoError(s.t, s.reader.Collect(s.t.Context(), &collected))

	for _, scope := range collected.ScopeMetrics {
		for _, m := range scope.Metrics {
			if m.Name == "watermill_inbox.kafka.lag" {
				return m.Data.(metricdata.Gauge[int64]).DataPoints[0].Value
			}
		}
	}

	return -1
}

func expect(t *testing.T, messages <-chan *message.Message, id string) *message.Message {
	t.Helper()
	msg := testutil.Receive(t, "the delivery of "+id, messages)
	require.Equal(t, id, msg.UUID)
	return msg
}
