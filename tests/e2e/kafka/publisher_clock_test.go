//go:build extended

package kafka_test

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router/kafka"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/fixture"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/kafkatest"
)

// publishWithInvalidTimestamp returns the error for a record whose timestamp the broker rejects. The Marshaler takes
// the timestamp from stamp.
func publishWithInvalidTimestamp(t *testing.T, stamp func() time.Time) error {
	topic := kafkatest.NewFake(t, 1)
	topic.Fake.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.Produce}, Err: kerr.InvalidTimestamp, Count: -1})

	marshaler := pubMarshaler(func(msg *message.Message) (*kgo.Record, error) {
		return &kgo.Record{Value: msg.Payload, Timestamp: stamp()}, nil
	})
	p := pubOpen(t, topic, kafka.PublisherConfig{Marshaler: marshaler, Timeout: fixture.Timeout})

	return p.Publish(topic.Name, pubMessages("1")...)
}

func TestC15_WrongClockIsNoRejection(t *testing.T) {
	t.Parallel()

	for name, stamp := range map[string]func() time.Time{
		"the client reads the clock":        func() time.Time { return time.Time{} },
		"the Marshaler reads the clock":     time.Now,
		"the Marshaler reads whole seconds": func() time.Time { return time.Unix(time.Now().Unix(), 0) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()

			err := publishWithInvalidTimestamp(t, stamp)

			require.ErrorIs(t, err, outboxstore.ErrBusy)
			require.NotErrorIs(t, err, outboxstore.ErrRejected)
			require.ErrorContains(t, err, "correct the clock")
		})
	}
}

func TestC15_InvalidTimestampOfAMessageIsARejection(t *testing.T) {
	t.Parallel()

	for name, offset := range map[string]time.Duration{"future": 24 * time.Hour, "past": -24 * time.Hour} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()

			err := publishWithInvalidTimestamp(t, func() time.Time { return time.Now().Add(offset) })

			require.ErrorIs(t, err, outboxstore.ErrRejected)
			require.ErrorIs(t, err, kerr.InvalidTimestamp)
		})
	}
}

// Kafka rejects a whole batch for one timestamp. The other records must neither die nor blame the clock.
func TestC15_InvalidTimestampFailsOnlyItsMessage(t *testing.T) {
	t.Parallel()

	topic := kafkatest.NewFake(t, 1)
	var rejectedSharedBatch atomic.Bool
	topic.Fake.ControlKey(kmsg.Produce.Int16(), func(r kmsg.Request) (kmsg.Response, error, bool) {
		topic.Fake.KeepControl()
		sent := r.(*kmsg.ProduceRequest).Topics[0]

		var batch kmsg.RecordBatch
		if err := batch.ReadFrom(sent.Partitions[0].Records); err != nil {
			return nil, err, true
		}
		if time.Until(time.UnixMilli(batch.MaxTimestamp)) < time.Hour {
			return nil, nil, false
		}
		if batch.NumRecords > 1 {
			rejectedSharedBatch.Store(true)
		}

		response := r.ResponseKind().(*kmsg.ProduceResponse)
		response.Topics = []kmsg.ProduceResponseTopic{{
			Topic:      sent.Topic,
			TopicID:    sent.TopicID,
			Partitions: []kmsg.ProduceResponseTopicPartition{{ErrorCode: kerr.InvalidTimestamp.Code}},
		}}
		return response, nil, true
	})

	marshaler := pubMarshaler(func(msg *message.Message) (*kgo.Record, error) {
		record := &kgo.Record{Value: msg.Payload}
		if msg.UUID == "future" {
			record.Timestamp = time.Now().Add(24 * time.Hour)
		}
		return record, nil
	})
	shareBatch := []kgo.Opt{kgo.ProducerLinger(time.Second)}
	p := pubOpen(t, topic, kafka.PublisherConfig{Marshaler: marshaler, Timeout: fixture.Timeout, Options: shareBatch})

	errs := p.PublishEach(topic.Name, pubMessages("before", "future", "after")...)

	require.True(t, rejectedSharedBatch.Load())
	require.NoError(t, errs[0])
	require.ErrorIs(t, errs[1], outboxstore.ErrRejected)
	require.NoError(t, errs[2])
}
