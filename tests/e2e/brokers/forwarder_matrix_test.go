//go:build matrix

package brokers

import (
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/IBM/sarama"
	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/nats-io/nats.go"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// partitionOf returns the Kafka partition of an ordering key.
func partitionOf(t *testing.T, key string) int32 {
	partition, err := sarama.NewHashPartitioner("").Partition(&sarama.ProducerMessage{Key: sarama.StringEncoder(key)}, kafkaPartitions)
	require.NoError(t, err)
	return partition
}

func (s *service) outbox() outboxstore.Stats {
	stats, err := outboxstore.New(s.work()).Stats(s.t.Context())
	require.NoError(s.t, err)
	return stats
}

// outlastRejections keeps a partial outage going until publishing the message with the given ID has
// failed twice as often as the default MaxRejections allows. healthy publishes other messages, which
// shows the forwarder that the broker is available.
func outlastRejections(s *service, id string, healthy func(id string)) {
	var failures atomic.Int32
	newPublisher := s.publisher
	s.publisher = func(address string, logger watermill.LoggerAdapter) (message.Publisher, error) {
		publisher, err := newPublisher(address, logger)
		return failureCounter{publisher, id, &failures}, err
	}

	s.forwarder.MinRetry = 50 * time.Millisecond
	s.forwarder.MaxRetry = 200 * time.Millisecond
	s.start()

	sent := 0
	s.await("ten failed publishes", func() bool {
		sent++
		healthy(fmt.Sprint("healthy-", sent))
		require.Zero(s.t, s.outbox().Dead, "dead outbox messages")
		return failures.Load() >= 10
	})
}

// failureCounter counts the failed publishes of one message.
type failureCounter struct {
	message.Publisher
	id       string
	failures *atomic.Int32
}

func (c failureCounter) Publish(topic string, messages ...*message.Message) error {
	err := c.Publisher.Publish(topic, messages...)
	if err != nil && messages[0].UUID == c.id {
		time.Sleep(300 * time.Millisecond) // a slow failure lets other messages succeed meanwhile
		c.failures.Add(1)
	}
	return err
}

func TestC6_C7_KafkaPartitionOutageKeepsTheOrder(t *testing.T) {
	t.Parallel()

	cluster, b := startKfake(t)
	s := newService(t, "kafka", b, time.Minute, 1)
	require.NotEqual(t, partitionOf(t, "a"), partitionOf(t, "b"))

	fault := cluster.Fault(kfake.Fault{
		Keys: []kmsg.Key{kmsg.Produce}, Topic: s.topic, Partitions: []int32{partitionOf(t, "a")}, Err: kerr.NotEnoughReplicas, Count: -1,
	})
	ids := numbered("order", 3)
	s.stage("a", ids...)

	outlastRejections(s, ids[0], func(id string) { s.stage("b", id) })
	assert.NotEmpty(t, s.handled("healthy"), "the other partition continues")
	assert.Empty(t, s.handled("order"))

	fault.Remove()
	s.finish()
	assert.Equal(t, ids, s.handled("order"))
}

func TestC6_C7_FullNATSStreamKeepsTheOrder(t *testing.T) {
	t.Parallel()

	for name, classify := range map[string]func(error) error{"classified": classifyNATS, "unclassified": nil} {
		t.Run(name, func(t *testing.T) {
			s := newService(t, "nats", startNATS(t), time.Minute, 1)
			s.forwarder.Classifier = outboxstore.ClassifierFunc(classify)
			js := jetStream(t, s.address)
			require.NoError(t, createNATSConsumer(js, "healthy", billing, time.Minute, 1))

			limit := func(messages int64) {
				_, err := js.UpdateStream(&nats.StreamConfig{Name: s.topic, Subjects: []string{s.topic}, MaxMsgs: messages, Discard: nats.DiscardNew})
				require.NoError(t, err)
			}

			limit(1)
			ids := numbered("order", 4)
			s.stage("a", ids...)
			outlastRejections(s, ids[1], func(id string) { s.stageTo("healthy", "", message.NewMessage(id, nil)) })
			assert.Equal(t, classify != nil, s.log.Has("error", "outbox_topic_busy"))

			limit(-1)
			s.finish()
			assert.Equal(t, ids, s.handled("order"))
		})
	}
}

// The classifiers of the setups must recognize the errors that the real clients return.
func TestC6_SetupsClassifyPublishErrors(t *testing.T) {
	t.Parallel()

	class := func(s *service, topic string, size int) error {
		publisher, err := s.publisher(s.address, quiet)
		require.NoError(t, err)
		defer func() { require.NoError(t, publisher.Close()) }()
		err = publisher.Publish(topic, message.NewMessage("id", make([]byte, size)))
		require.Error(t, err)
		return s.classify(err)
	}

	cluster, b := startKfake(t)
	s := newService(t, "kafka", b, time.Minute, 1)
	assert.ErrorIs(t, class(s, s.topic, 2<<20), outboxstore.ErrRejected)

	cluster.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.Produce}, Err: kerr.MessageTooLarge})
	assert.ErrorIs(t, class(s, s.topic, 1), outboxstore.ErrRejected)

	s = newService(t, "nats", startNATS(t), time.Minute, 1)
	_, err := jetStream(t, s.address).AddStream(&nats.StreamConfig{Name: "small", MaxMsgSize: 1000})
	require.NoError(t, err)
	assert.ErrorIs(t, class(s, s.topic, 2<<20), outboxstore.ErrRejected)
	assert.ErrorIs(t, class(s, "small", 2000), outboxstore.ErrRejected)
	assert.ErrorIs(t, class(s, "missing", 1), outboxstore.ErrBusy)
}
