//go:build matrix

package kafkajava_test

import (
	"fmt"
	"maps"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/testlog"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/router/kafka"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/fixture"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/kafkatest"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// delivery is a message as a handler sees it.
type delivery struct {
	UUID         string
	Partition    int32
	Key, Payload []byte
	Metadata     message.Metadata
}

// service is a router with an inbox on Postgres, which records every call of its handler.
type service struct {
	*kafkatest.Topic
	log *testlog.Logger

	mu         sync.Mutex
	deliveries []delivery
}

// consume starts a service. Its handler fails the given number of attempts of each message.
func consume(t *testing.T, topic *kafkatest.Topic, failures int) *service {
	s := &service{Topic: topic, log: testlog.New()}
	subscriber, err := kafka.NewSubscriber(kafka.SubscriberConfig{Brokers: topic.Brokers, ConsumerGroup: topic.Name}, s.log)
	require.NoError(t, err)

	r, err := router.New(router.Config{
		Inbox:        inboxstore.New(uow.New(uow.SQLX(fixture.NewPostgres(t)), dialect.Postgres)),
		EnableOutbox: router.Off,
		Accepted:     inboxstore.SubscriberConfig{Poll: 50 * time.Millisecond},
		Retry:        router.Retry{Tries: 1, Pauses: []time.Duration{10 * time.Millisecond}},
	}, s.log)
	require.NoError(t, err)

	r.AddConsumerHandler("c", topic.Name, subscriber, func(msg *message.Message) error {
		d := delivery{UUID: msg.UUID, Payload: slices.Clone(msg.Payload), Metadata: maps.Clone(msg.Metadata)}
		d.Key, _ = kafka.MessageKeyFromCtx(msg.Context())
		d.Partition, _ = kafka.MessagePartitionFromCtx(msg.Context())

		s.mu.Lock()
		s.deliveries = append(s.deliveries, d)
		s.mu.Unlock()

		attempt, err := middleware.Attempt(msg.Context())
		if err == nil && attempt <= failures {
			return fixture.ErrPlanned
		}

		return err
	})

	testutil.Run(t, r)
	return s
}

// await waits for n calls of the handler, and returns all calls.
func (s *service) await(t *testing.T, n int) (deliveries []delivery) {
	t.Helper()
	testutil.EventuallyNoError(t, fmt.Sprint(n, " calls of the handler"), func() error {
		s.mu.Lock()
		defer s.mu.Unlock()
		deliveries = slices.Clone(s.deliveries)
		if len(deliveries) < n {
			return fmt.Errorf("got %d", len(deliveries))
		}
		return nil
	}, testutil.Within(2*fixture.Timeout), testutil.Showing(s.log.String))
	return deliveries
}

// awaitCommitted waits until the sum of the group's offsets is offsets.
func (s *service) awaitCommitted(t *testing.T, offsets int64) {
	t.Helper()
	testutil.EventuallyEqual(t, "the committed offsets", offsets, func() int64 {
		return s.Committed(t, s.Name)
	}, testutil.Within(2*fixture.Timeout), testutil.Every(50*time.Millisecond), testutil.Showing(s.log.String))
}

// awaitEnd waits until the topic has at least the given number of offsets, and the group has committed all of them.
func (s *service) awaitEnd(t *testing.T, offsets int64) {
	t.Helper()

	request := kmsg.NewPtrListOffsetsRequest()
	request.Topics = []kmsg.ListOffsetsRequestTopic{{Topic: s.Name}}
	for p := range s.Partitions {
		request.Topics[0].Partitions = append(request.Topics[0].Partitions, kmsg.ListOffsetsRequestTopicPartition{Partition: p, CurrentLeaderEpoch: -1, Timestamp: -1})
	}

	require.EventuallyWithT(t, func(c *assert.CollectT) {
		response, err := request.RequestWith(t.Context(), s.Client)
		require.NoError(c, err)

		var end int64
		for _, p := range response.Topics[0].Partitions {
			require.NoError(c, kerr.ErrorForCode(p.ErrorCode))
			end += p.Offset
		}

		require.GreaterOrEqual(c, end, offsets)
		require.Equal(c, end, s.Committed(t, s.Name))
	}, 2*fixture.Timeout, 50*time.Millisecond, "%s", s.log)
}

// keyMarshaler gives the messages with the listed IDs a key. An ordering key cannot be empty or binary.
type keyMarshaler map[string][]byte

func (keys keyMarshaler) Marshal(topic string, msg *message.Message) (*kgo.Record, error) {
	r, err := kafka.DefaultMarshaler{}.Marshal(topic, msg)
	if err == nil {
		r.Key = keys[msg.UUID]
	}
	return r, err
}

func publish(t *testing.T, topic *kafkatest.Topic, cfg kafka.PublisherConfig, messages ...*message.Message) {
	t.Helper()
	cfg.Brokers = topic.Brokers
	cfg.Timeout = fixture.Timeout
	publisher, err := kafka.NewPublisher(cfg, testlog.New())
	require.NoError(t, err)
	defer publisher.Close()
	require.NoError(t, publisher.Publish(topic.Name, messages...))
}
