//go:build release

package brokers

import (
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill-kafka/v3/pkg/kafka"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/router"
)

// record holds the values that watermill-kafka puts into a message's context.
type record struct {
	partition         int32
	offset, timestamp int64
	key               string
	complete          bool
}

func recordOf(msg *message.Message) record {
	partition, hasPartition := kafka.MessagePartitionFromCtx(msg.Context())
	offset, hasOffset := kafka.MessagePartitionOffsetFromCtx(msg.Context())
	timestamp, hasTimestamp := kafka.MessageTimestampFromCtx(msg.Context())
	key, hasKey := kafka.MessageKeyFromCtx(msg.Context())
	return record{partition, offset, timestamp.UnixNano(), string(key), hasPartition && hasOffset && hasTimestamp && hasKey}
}

// A failed message and the message behind it are delivered from the inbox after a restart. Their
// handler must see the same context values as a consumer that reads them directly from Kafka.
func TestB12_KafkaRetryKeepsTheContextValues(t *testing.T) {
	t.Parallel()

	s := newService(t, "kafka", startKafka(t), time.Second, 1)
	s.config.Retry = router.Retry{Tries: 1, Pauses: []time.Duration{time.Hour}}

	var fixed atomic.Bool
	var seen sync.Map
	s.before = func(msg *message.Message) error {
		if msg.UUID == "failing" && !fixed.Load() {
			return errPlanned
		}
		seen.Store(msg.UUID, recordOf(msg))
		return nil
	}

	ids := []string{"first", "failing", "blocked"}
	s.stage("customer-7", ids...)
	stop := s.start()
	s.awaitCount("two stored messages", 2, func() int { return s.stored(`state <> 'processed'`) })
	s.awaitCount("an empty broker", 0, func() int { return s.left(t, s.subscription) })
	stop()

	fixed.Store(true)
	_, err := inboxstore.New(s.work()).RetryAllNow(t.Context(), inboxstore.DeadFilter{})
	require.NoError(t, err)

	s.start()
	s.finish()

	direct := s.subscription
	direct.group = "direct"
	subscriber, err := s.subscribe(direct, quiet)
	require.NoError(t, err)
	defer func() { require.NoError(t, subscriber.Close()) }()

	messages, err := subscriber.Subscribe(t.Context(), s.topic)
	require.NoError(t, err)

	for range ids {
		msg := testutil.Receive(t, "a delivery", messages, testutil.Within(patience))
		want := recordOf(msg)
		require.True(t, want.complete)
		got, _ := seen.Load(msg.UUID)
		assert.Equal(t, want, got, msg.UUID)
		msg.Ack()
	}
}
