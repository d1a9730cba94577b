//go:build extended

package kafka_test

import (
	"slices"
	"sync/atomic"
	"testing"
	"time"

	wmkafka "github.com/ThreeDotsLabs/watermill-kafka/v3/pkg/kafka"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/migrate"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/router/kafka"
	"github.com/watermill-inbox/watermill-inbox/router/throttle"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/fixture"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/kafkatest"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

var intakeSubscribers = map[string]func(*service) message.Subscriber{"native": (*service).native, "watermill-kafka": (*service).watermill}

// runThrottled is like [service.run], but "c" is a throttled consumer behind an intake, in a separate database.
func (s *service) runThrottled(subscriber message.Subscriber, describe func(*outboxstore.Envelope) error, handle message.NoPublishHandlerFunc) (stop func()) {
	db := fixture.OpenSQLite(s.t).DB
	require.NoError(s.t, migrate.Throttle(s.t.Context(), db, dialect.SQLite))
	s.store = inboxstore.New(uow.New(uow.SQL(db), dialect.SQLite))
	return s.restartThrottled(subscriber, describe, handle)
}

// restartThrottled is like runThrottled, but keeps the database.
func (s *service) restartThrottled(subscriber message.Subscriber, describe func(*outboxstore.Envelope) error, handle message.NoPublishHandlerFunc) (stop func()) {
	throttled, err := throttle.NewSubscriber(s.store, throttle.Config{Consumer: "c", Total: throttle.Rule{Starts: 100}})
	require.NoError(s.t, err)
	return s.start(router.Config{Strict: true}, func(r *router.Router) {
		r.AddConsumerHandler("intake", s.Name, subscriber, throttle.Intake(s.store, "c", describe))
		r.AddConsumerHandler("c", "c", throttled, s.recording(handle))
	})
}

func orderByRecordKey(e *outboxstore.Envelope) error {
	key, _ := kafka.MessageKeyFromCtx(e.Message.Context())
	e.OrderingKey = string(key)
	return nil
}

func assertRecord(t *testing.T, want *kgo.Record, msg *message.Message) {
	key, _ := kafka.MessageKeyFromCtx(msg.Context())
	partition, _ := kafka.MessagePartitionFromCtx(msg.Context())
	offset, _ := kafka.MessagePartitionOffsetFromCtx(msg.Context())
	timestamp, _ := kafka.MessageTimestampFromCtx(msg.Context())
	assert.Equal(t, []any{want.Key, want.Value, want.Partition, want.Offset, want.Timestamp.UnixMilli()},
		[]any{key, []byte(msg.Payload), partition, offset, timestamp.UnixMilli()}, msg.UUID)
	assert.Equal(t, message.Metadata{want.Headers[1].Key: string(want.Headers[1].Value)}, msg.Metadata, msg.UUID)
}

func TestB18_IntakeKeepsRecordsThroughRetryAndReplay(t *testing.T) {
	t.Parallel()

	for name, subscriber := range intakeSubscribers {
		t.Run(name, func(t *testing.T) {
			s := newService(t, kafkatest.New(t, 2))
			fixed := new(atomic.Bool)

			keys := map[byte][]byte{'a': {0, 0xff}, 'b': {0, 0xfe}, 'c': {0, 0xfd}} // equal if sanitized as text
			values := map[byte][]byte{'1': nil, '2': {}, '3': {0xff, 0}}
			records := map[string]*kgo.Record{}
			for _, id := range []string{"a1", "a2", "a3", "b1", "b2", "c1"} {
				r := keyed(id)
				r.Key = keys[id[0]]
				r.Value = values[id[1]]
				r.Partition = 1
				r.Timestamp = time.Now().Add(-time.Minute)
				r.Headers = append(r.Headers, kgo.RecordHeader{Key: "signature", Value: []byte("\xff\x00" + id)})
				records[id] = r
				s.Produce(t, r)
			}

			s.runThrottled(subscriber(s), orderByRecordKey, func(msg *message.Message) error {
				assertRecord(t, records[msg.UUID], msg)
				if name == "watermill-kafka" {
					key, _ := wmkafka.MessageKeyFromCtx(msg.Context())
					assert.Equal(t, records[msg.UUID].Key, key, msg.UUID)
				}

				if msg.UUID == "c1" && !fixed.Load() {
					return middleware.Permanent(fixture.ErrPlanned)
				}

				return failUntil(fixed)(msg)
			})

			s.awaitProcessed(2) // a new cluster rejects offset queries until the group has a coordinator
			s.awaitCommitted(6)

			filter := inboxstore.DeadFilter{Consumer: "c"}
			s.await("a retrying and a dead message", func() bool {
				retrying, _ := s.store.ListWaiting(t.Context(), filter)
				dead, _ := s.store.ListDead(t.Context(), filter)
				return len(retrying) > 0 && len(dead) > 0
			})

			require.Equal(t, []string{"b1", "b2"}, s.awaitProcessed(2))

			fixed.Store(true)
			s.retryNow()
			s.awaitProcessed(5)

			_, err := s.store.ReplayAllDead(t.Context(), filter)
			require.NoError(t, err)
			require.Equal(t, []string{"b1", "b2", "a1", "a2", "a3", "c1"}, s.awaitProcessed(6))
			require.NotContains(t, s.log.String(), "intake_order_not_kept")
		})
	}
}

// Package kafka delivers each key in order, and watermill-kafka each partition.
func TestB18_IntakeWithoutOrderingKeyKeepsTheOrder(t *testing.T) {
	t.Parallel()

	for name, want := range map[string][]string{"native": {"b1", "a1", "a2"}, "watermill-kafka": {"a1", "a2", "b1"}} {
		t.Run(name, func(t *testing.T) {
			s := newService(t, kafkatest.New(t, 1))
			s.send("a1", "a2", "b1")

			fixed := new(atomic.Bool)
			s.runThrottled(intakeSubscribers[name](s), nil, failUntil(fixed))
			s.awaitCommitted(3)
			s.awaitProcessed(slices.Index(want, "a1"))

			fixed.Store(true)
			s.retryNow()

			require.Equal(t, want, s.awaitProcessed(3))
			require.NotContains(t, s.log.String(), "intake_order_not_kept")
		})
	}
}

func TestB18_RedeliveredDeadRecordStaysDeadBehindAnIntake(t *testing.T) {
	t.Parallel()

	s := newService(t, kafkatest.New(t, 1))
	s.send("a1")
	stop := s.runThrottled(s.native(), orderByRecordKey, func(*message.Message) error { return middleware.Permanent(fixture.ErrPlanned) })
	s.awaitStored(inboxstore.Stored{Dead: 1})
	stop()
	s.commit(0)
	s.send("a1", "a2") // the producer has sent a duplicate
	requeued := keyed("a1")
	requeued.Headers = append(requeued.Headers, kgo.RecordHeader{Key: "topic_poisoned", Value: []byte(s.Name)})
	s.Produce(t, requeued)

	s.restartThrottled(s.native(), orderByRecordKey, succeed)
	require.Equal(t, []string{"a2", "a1"}, s.awaitProcessed(2))
}
