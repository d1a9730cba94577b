//go:build matrix

package brokers

import (
	"strings"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/aws/aws-sdk-go-v2/service/sqs"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
)

func TestFailingMessagesDoNotBlockACloudQueue(t *testing.T) {
	t.Parallel()

	onTransports(t, func(t *testing.T, name string) {
		s := newService(t, name, transports[name].start(t), time.Hour, 1)
		s.concurrent = true // omits router.Parallel
		s.config.Retry = router.Retry{Tries: 1, Pauses: []time.Duration{time.Hour}}

		s.before = func(msg *message.Message) error {
			if strings.HasPrefix(msg.UUID, "bad") {
				return errPlanned
			}
			return nil
		}

		s.publish("bad-1", "bad-2", "good-1", "good-2")
		s.start()
		s.awaitHandled(2)
		s.awaitCount("an empty broker", 0, func() int { return s.left(t, s.subscription) })
		assert.Equal(t, 2, s.stored(`state NOT IN ('processed', 'dead')`))
	}, "sqs", "sqs_fifo", "sns", "pubsub", "pubsub_ordered")
}

func TestFIFOQueueKeepsMessagesWithEqualPayloads(t *testing.T) {
	t.Parallel()

	s := newService(t, "sqs_fifo", transports["sqs_fifo"].start(t), time.Minute, 1)
	s.topic = "by_content_" + s.topic
	_, err := sqs.NewFromConfig(motoConfig(s.address)).CreateQueue(t.Context(), &sqs.CreateQueueInput{
		QueueName: &s.topic, Attributes: map[string]string{"FifoQueue": "true", "ContentBasedDeduplication": "true"},
	})
	require.NoError(t, err)

	for _, id := range numbered("tick", 3) {
		s.stageTo(s.topic, "key", message.NewMessage(id, []byte("{}")))
		s.staged++
	}

	s.forwardAll()
	require.Equal(t, 3, s.left(t, s.subscription))

	s.start()
	s.finish()
}

// forwardAll empties the outbox without consuming. moto deduplicates only against messages that are still queued.
func (s *service) forwardAll() {
	publisher, err := s.publisher(s.address, quiet)
	require.NoError(s.t, err)
	defer func() { require.NoError(s.t, publisher.Close()) }()

	f, err := outboxstore.NewForwarder(outboxstore.New(s.work()), publisher, s.forwarder)
	require.NoError(s.t, err)

	s.await("an empty outbox", func() bool {
		_, err := f.RunOnce(s.t.Context())
		require.NoError(s.t, err)
		return unforwarded(s.t, s.db) == 0
	})
}

func TestParallelFIFOQueueWarnsOnlyIfItCanLoseTheOrder(t *testing.T) {
	t.Parallel()

	for _, documented := range []bool{true, false} {
		s := newService(t, "sqs_fifo", transports["sqs_fifo"].start(t), ackTimeout, 3)
		if !documented {
			s.ordering = router.SubscriberConfig{}
		}

		s.config.Retry = router.Retry{Tries: 1, Pauses: []time.Duration{time.Second}}
		ids := numbered("order", 6)
		s.before = func(msg *message.Message) error {
			if msg.UUID == ids[0] && s.runsOf(msg.UUID) == 1 {
				return errPlanned
			}
			return nil
		}

		s.stage("order", ids...)
		s.start()
		s.finish()
		assert.False(t, s.log.Has("error", "event=ordered_subscriber_concurrent"))
		assert.Equal(t, !documented, s.log.Has("error", "event=ordering_unknown"))

		if documented {
			assert.Equal(t, ids, s.handled(""))
		}
	}
}

// Several subscriptions would share one receiver, which fails all but the first.
func TestParallelSubscribesToPubSubOnce(t *testing.T) {
	t.Parallel()

	s := newService(t, "pubsub", startPstest(t), time.Minute, 8)
	s.concurrent = false // adds router.Parallel
	s.start()
	s.stage("", numbered("order", 10)...)

	s.finish()
	assert.Equal(t, 1, s.log.Count("info", "Subscribing to Google Cloud PubSub topic"))
	assert.False(t, s.log.Has("error", "Receiving messages failed"))
	assert.Contains(t, s.log.String(), "event=parallel_ignored")
}

func TestC6_OversizedCloudMessageFailsAlone(t *testing.T) {
	t.Parallel()

	onTransports(t, func(t *testing.T, name string) {
		s := newService(t, name, transports[name].start(t), time.Minute, 1)
		s.forwarder.MaxRejections = 1

		big := withMetadata(1, strings.Repeat("x", 2000)) // too much for Pub/Sub
		key := ""                                         // its client batches by key
		if name != "pubsub" {
			big.Payload = []byte(strings.Repeat("x", 300<<10))
			key = "order"
		}

		if strings.HasPrefix(name, "sqs") {
			_, err := sqs.NewFromConfig(motoConfig(s.address)).SetQueueAttributes(t.Context(), &sqs.SetQueueAttributesInput{
				QueueUrl: queueURL(s.address, s.topic), Attributes: map[string]string{"MaximumMessageSize": "262144"},
			})
			require.NoError(t, err)
		}

		s.stageTo(s.topic, key, big)
		s.stage(key, numbered("order", 10)...)
		s.start()
		s.awaitHandled(s.staged)
		s.awaitCount("a dead message", 1, func() int { return int(s.outbox().Dead) })
	}, "sqs", "sqs_fifo", "sns", "pubsub", "pubsub_ordered")
}

func TestC6_CloudSetupsClassifyPublishErrors(t *testing.T) {
	t.Parallel()

	onTransports(t, func(t *testing.T, name string) {
		b := transports[name].startPrivate(t)
		s := newService(t, name, b, time.Minute, 1)
		publisher, err := s.publisher(s.address, quiet)
		require.NoError(t, err)
		defer func() { require.NoError(t, publisher.Close()) }()

		expect := func(class error, topic string, size int) {
			err := publisher.Publish(topic, withPayload(strings.Repeat("x", size)))
			require.Error(t, err)
			assert.ErrorIs(t, s.classify(err), class, "%v", err)
		}

		expect(outboxstore.ErrBusy, "missing", 1)
		if name == "pubsub" {
			expect(outboxstore.ErrRejected, s.topic, 11<<20)
			return
		}

		expect(outboxstore.ErrRejected, s.topic, 1<<20+1)
		b.stop()
		expect(outboxstore.ErrUnavailable, s.topic, 1)
	}, "sqs", "sns", "pubsub")
}
