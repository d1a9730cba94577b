package brokers

import (
	"os"
	"strings"
	"testing"
	"time"

	"github.com/IBM/sarama"
	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill-kafka/v3/pkg/kafka"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kfake"
)

// kafkaVariable names a real Kafka, by its brokers in the form host:port, separated by commas.
const kafkaVariable = "WATERMILL_INBOX_KAFKA_BROKERS"

// The test uses kfake unless kafkaVariable is set. kfake can fail to expire a member that dies during JoinGroup, and that
// member keeps its partitions. The test therefore runs one process on kfake, as a static member that replaces its predecessor.
func TestA4_C5_Kafka(t *testing.T) {
	t.Parallel()
	address, processes := os.Getenv(kafkaVariable), 2
	if address == "" {
		cluster, err := kfake.NewCluster(kfake.NumBrokers(1))
		require.NoError(t, err)
		t.Cleanup(cluster.Close)
		address, processes = strings.Join(cluster.ListenAddrs(), ","), 1
	}
	exactlyOnce(t, "kafka", address, processes)
}

func init() {
	transports["kafka"] = transport{publisher: kafkaPublisher, subscriber: kafkaSubscriber, prepare: prepareKafka, left: leftInKafka}
}

func kafkaPublisher(address string, logger watermill.LoggerAdapter) (message.Publisher, error) {
	cfg := kafka.DefaultSaramaSyncPublisherConfig()
	cfg.Producer.RequiredAcks = sarama.WaitForAll
	return kafka.NewPublisher(kafka.PublisherConfig{
		Brokers: strings.Split(address, ","), Marshaler: kafka.DefaultMarshaler{}, OverwriteSaramaConfig: cfg,
	}, logger)
}

func kafkaSubscriber(address, consumer string, logger watermill.LoggerAdapter) (message.Subscriber, error) {
	cfg := kafka.DefaultSaramaSubscriberConfig()
	cfg.Consumer.Offsets.Initial = sarama.OffsetOldest
	cfg.Consumer.Group.Session.Timeout = 6 * time.Second // the least that a Kafka accepts
	if os.Getenv(kafkaVariable) == "" {
		cfg.Version = sarama.V2_3_0_0 // the first version with static membership
		cfg.Consumer.Group.InstanceId = consumer
	}
	cfg.Consumer.Group.Heartbeat.Interval = cfg.Consumer.Group.Session.Timeout / 4
	return kafka.NewSubscriber(kafka.SubscriberConfig{
		Brokers: strings.Split(address, ","), Unmarshaler: kafka.DefaultMarshaler{}, OverwriteSaramaConfig: cfg,
		ConsumerGroup: consumer, NackResendSleep: 10 * time.Millisecond,
	}, logger)
}

func kafkaAdmin(t *testing.T, address string) (sarama.Client, sarama.ClusterAdmin) {
	client, err := sarama.NewClient(strings.Split(address, ","), kafka.DefaultSaramaSubscriberConfig())
	require.NoError(t, err)
	admin, err := sarama.NewClusterAdminFromClient(client)
	require.NoError(t, err)
	return client, admin
}

func prepareKafka(t *testing.T, address, topic, _ string) {
	_, admin := kafkaAdmin(t, address)
	defer func() { require.NoError(t, admin.Close()) }()
	topics, err := admin.ListTopics()
	require.NoError(t, err)
	if _, exists := topics[topic]; exists {
		return
	}
	require.NoError(t, admin.CreateTopic(topic, &sarama.TopicDetail{NumPartitions: 4, ReplicationFactor: 1}, false))
	t.Cleanup(func() {
		_, admin := kafkaAdmin(t, address)
		require.NoError(t, admin.DeleteTopic(topic))
		require.NoError(t, admin.Close())
	})
}

func leftInKafka(t *testing.T, address, topic, consumer string) (left int) {
	client, admin := kafkaAdmin(t, address)
	defer func() { require.NoError(t, admin.Close()) }()
	partitions, err := client.Partitions(topic)
	require.NoError(t, err)
	committed, err := admin.ListConsumerGroupOffsets(consumer, map[string][]int32{topic: partitions})
	require.NoError(t, err)
	for _, partition := range partitions {
		end, err := client.GetOffset(topic, partition, sarama.OffsetNewest)
		require.NoError(t, err)
		left += int(end - max(0, committed.GetBlock(topic, partition).Offset)) // -1: nothing yet
	}
	return left
}
