//go:build extended

package kafka_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/testlog"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router/kafka"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/fixture"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/kafkatest"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/proxy/proxytest"
)

func TestC15_FirstPublishWaitsForANewTopic(t *testing.T) {
	t.Parallel()
	topic := kafkatest.NewFake(t, 1)
	topic.Fake.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.Metadata}, Topic: topic.Name, Err: kerr.UnknownTopicOrPartition, Count: 12})
	p := pubOpen(t, topic, kafka.PublisherConfig{Timeout: fixture.Timeout, Options: []kgo.Opt{kgo.MetadataMinAge(10 * time.Millisecond)}})
	require.NoError(t, p.Publish(topic.Name, pubMessages("a/1", "a/2")...))
	pubRequire(t, topic, "a/1", "a/2")
}

// Otherwise the messages of a missing topic would occupy a forwarder's workers.
func TestC15_OnlyTheFirstPublishWaitsForAMissingTopic(t *testing.T) {
	t.Parallel()

	topic := kafkatest.NewFake(t, 1)
	unbuffered := make(pubUnbuffered, 10_000)
	topic.Delete(t)
	p := pubOpen(t, topic, kafka.PublisherConfig{Timeout: time.Hour, Options: []kgo.Opt{kgo.MetadataMinAge(10 * time.Millisecond), kgo.WithHooks(unbuffered)}})
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()

	results := make(chan error, 1)
	publish := func(ctx context.Context) {
		msg := pubMessages("missing")[0]
		msg.SetContext(ctx)
		results <- p.Publish(topic.Name, msg)
	}

	go publish(ctx)
	testutil.Receive(t, "the release of the record", unbuffered)
	testutil.Receive(t, "its second release", unbuffered) // the record was sent again
	cancel()

	err := testutil.Receive(t, "the canceled publish", results)
	require.ErrorIs(t, err, kerr.UnknownTopicOrPartition)
	require.ErrorIs(t, err, outboxstore.ErrBusy)

	go publish(t.Context())
	require.ErrorIs(t, testutil.Receive(t, "the second publish", results), kerr.UnknownTopicOrPartition)

	topic.Create(t)
	pubRetry(t, p, topic, "a/1")
	pubRequireOrder(t, topic, "a/1")
}

func TestC15_SilentSeedsDoNotFailAPublish(t *testing.T) {
	t.Parallel()
	topic := kafkatest.New(t, 1)
	p := pubOpen(t, withSilentSeeds(t, topic), kafka.PublisherConfig{Timeout: fixture.Timeout, Options: []kgo.Opt{kgo.RequestTimeoutOverhead(10 * time.Minute)}})
	require.NoError(t, p.Publish(topic.Name, pubMessages("a/1")...))
	require.NoError(t, p.Ping(t.Context()))
	pubRequire(t, topic, "a/1")
}

func TestC15_SilentSeedsDoNotFailAPublishAfterTheClientIsReplaced(t *testing.T) {
	t.Parallel()

	// The request timeout is so long that the test fails if a client waits for a silent address.
	topic := kafkatest.NewFake(t, 1)
	p := pubOpen(t, withSilentSeeds(t, topic), kafka.PublisherConfig{
		Timeout: fixture.Timeout,
		Options: []kgo.Opt{kgo.RequestTimeoutOverhead(10 * time.Minute), kgo.MetadataMinAge(10 * time.Millisecond)},
	})
	require.NoError(t, p.Publish(topic.Name, pubMessages("a/1")...))

	// A recreated topic has a new ID, which makes the publisher replace its client.
	topic.Delete(t)
	topic.Create(t)

	require.NoError(t, p.Publish(topic.Name, pubMessages("a/2")...))
	pubRequire(t, topic, "a/2")
}

func TestC15_PublisherOutlivesTheSeedThatItChose(t *testing.T) {
	t.Parallel()

	topic := kafkatest.NewFake(t, 1)
	a := proxytest.New(t, topic.Brokers[0])
	b := proxytest.New(t, topic.Brokers[0])
	p := pubOpen(t, &kafkatest.Topic{Brokers: []string{a.Address(), b.Address()}}, kafka.PublisherConfig{Timeout: fixture.Timeout})
	require.NoError(t, p.Ping(t.Context()))
	a.Cut()
	b.Cut()
	require.NoError(t, p.Ping(t.Context()))
	require.NoError(t, p.Publish(topic.Name, pubMessages("a/1")...))
}

func TestC15_PartitionDoesNotStayStalledAfterAnOutage(t *testing.T) {
	t.Parallel()

	const timeout = 400 * time.Millisecond
	topic := kafkatest.NewFake(t, 1)
	p := pubOpen(t, topic, kafka.PublisherConfig{Timeout: timeout})
	pubRetry(t, p, topic, "a/0")

	topic.Fake.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.Produce}, Err: kerr.NotEnoughReplicas, Count: -1})
	testutil.EventuallyNoError(t, "the error of a stalled partition", func() error { // a slow ping looks like an outage
		result := fmt.Sprint(p.Publish(topic.Name, pubMessages("a/1")...))
		if !strings.Contains(result, "replicas of partition 0, and the producer's quota") {
			return fmt.Errorf("the publish returned %s", result)
		}
		return nil
	})

	time.Sleep(5 * timeout)

	// The mark would end the wait after a fortieth of the timeout, before the context expires.
	ctx, cancel := context.WithTimeout(t.Context(), timeout/2)
	defer cancel()

	msg := pubMessages("a/1")[0]
	msg.SetContext(ctx)
	require.Error(t, p.Publish(topic.Name, msg))
	require.Error(t, ctx.Err())
}

func TestC15_CompactedTopicNamesTheMissingKey(t *testing.T) {
	t.Parallel()
	topic := kafkatest.NewFake(t, 1)
	topic.Fake.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.Produce}, Err: kerr.InvalidRecord, Count: -1})
	p := pubOpen(t, topic, kafka.PublisherConfig{Timeout: fixture.Timeout})
	err := p.Publish(topic.Name, pubMessages("1")...)
	require.ErrorIs(t, err, outboxstore.ErrRejected)
	require.ErrorContains(t, err, "no key, which a compacted topic requires")
	require.NotContains(t, p.Publish(topic.Name, pubMessages("a/1")...).Error(), "no key")
}

func TestPublisherLogsAQuota(t *testing.T) {
	t.Parallel()

	topic := kafkatest.NewFake(t, 1)
	log := testlog.New()

	topic.Fake.ControlKey(kmsg.Produce.Int16(), func(r kmsg.Request) (kmsg.Response, error, bool) {
		topic.Fake.KeepControl()
		produced, response := r.(*kmsg.ProduceRequest).Topics[0], r.ResponseKind().(*kmsg.ProduceResponse)
		response.ThrottleMillis = 1
		response.Topics = []kmsg.ProduceResponseTopic{{Topic: produced.Topic, TopicID: produced.TopicID, Partitions: []kmsg.ProduceResponseTopicPartition{kmsg.NewProduceResponseTopicPartition()}}}
		return response, nil, true
	})

	p, err := kafka.NewPublisher(kafka.PublisherConfig{Brokers: topic.Brokers, Timeout: fixture.Timeout}, log)
	require.NoError(t, err)
	defer p.Close()

	require.NoError(t, p.Publish(topic.Name, pubMessages("a/1", "a/2", "a/3")...))
	require.True(t, log.Has("info", "kafka_publisher_throttled"), "%s", log)
}
