// Package kafkatest gives a test a Kafka topic, on kfake or on a real cluster.
package kafkatest

import (
	"context"
	"crypto/rand"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services"
)

// Variable names a real cluster, by its brokers in the form host:port, separated by commas.
const Variable = services.KafkaVariable

// Topic is a topic that exists for the duration of a test.
type Topic struct {
	// Name is unique, so it can also name a consumer group.
	Name       string
	Partitions int32
	Brokers    []string
	// Fake is nil on a real cluster.
	Fake *kfake.Cluster
	// Client produces to the partition that a record names.
	Client *kgo.Client
}

// New creates a topic on the cluster in [Variable], or else on kfake.
func New(t testing.TB, partitions int32) *Topic {
	if brokers := os.Getenv(Variable); brokers != "" {
		return NewOn(t, strings.Split(brokers, ","), partitions)
	}
	return NewFake(t, partitions)
}

// NewOn creates a topic on a real cluster.
func NewOn(t testing.TB, brokers []string, partitions int32) *Topic {
	topic := open(t, &Topic{Partitions: partitions, Brokers: brokers})
	t.Cleanup(func() { topic.Delete(t) })
	return topic
}

// NewFake creates a topic on kfake, for a test that must control its broker.
func NewFake(t testing.TB, partitions int32, options ...kfake.Opt) *Topic {
	cluster, err := kfake.NewCluster(append([]kfake.Opt{kfake.NumBrokers(1)}, options...)...)
	require.NoError(t, err)
	t.Cleanup(cluster.Close)
	return open(t, &Topic{Partitions: partitions, Brokers: cluster.ListenAddrs(), Fake: cluster})
}

func open(t testing.TB, topic *Topic) *Topic {
	topic.Name = "test_" + strings.ToLower(rand.Text())
	client, err := kgo.NewClient(kgo.SeedBrokers(topic.Brokers...), kgo.DefaultProduceTopic(topic.Name), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	require.NoError(t, err)
	t.Cleanup(client.Close)
	topic.Client = client
	topic.Create(t)
	return topic
}

// Create creates the topic again after [Topic.Delete], and waits until it accepts records.
func (topic *Topic) Create(t testing.TB) {
	request := kmsg.NewPtrCreateTopicsRequest()
	request.Topics = []kmsg.CreateTopicsRequestTopic{{Topic: topic.Name, NumPartitions: topic.Partitions, ReplicationFactor: -1}}
	response, err := request.RequestWith(t.Context(), topic.Client)
	require.NoError(t, err)
	require.NoError(t, kerr.ErrorForCode(response.Topics[0].ErrorCode))
	if topic.Fake == nil {
		require.NoError(t, AwaitTopic(t.Context(), topic.Client, topic.Name, topic.Partitions))
	}
}

// Delete deletes the topic, and waits until no broker knows it.
func (topic *Topic) Delete(t testing.TB) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(t.Context()), patience)
	defer cancel()

	request := kmsg.NewPtrDeleteTopicsRequest()
	request.TopicNames = []string{topic.Name}
	request.Topics = []kmsg.DeleteTopicsRequestTopic{{Topic: &topic.Name}}
	response, err := request.RequestWith(ctx, topic.Client)
	require.NoError(t, err)
	require.NoError(t, kerr.ErrorForCode(response.Topics[0].ErrorCode))

	if topic.Fake == nil {
		require.NoError(t, awaitDeleted(ctx, topic.Client, topic.Name, response.Topics[0].TopicID))
	}

	topic.Client.PurgeTopicsFromClient(topic.Name)
}

// Produce appends the records to the partitions that they name.
func (topic *Topic) Produce(t testing.TB, records ...*kgo.Record) {
	require.NoError(t, topic.Client.ProduceSync(t.Context(), records...).FirstErr())
}

// Committed returns the sum of the group's committed offsets.
func (topic *Topic) Committed(t testing.TB, group string) (sum int64) {
	request := kmsg.NewPtrOffsetFetchRequest()
	request.Group = group
	response, err := request.RequestWith(t.Context(), topic.Client)
	require.NoError(t, err)

	for _, committed := range response.Topics {
		for _, p := range committed.Partitions {
			if committed.Topic == topic.Name {
				sum += max(p.Offset, 0)
			}
		}
	}

	return sum
}
