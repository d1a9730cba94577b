//go:build release

package brokers

import (
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/IBM/sarama"
	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill-kafka/v3/pkg/kafka"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/kafkatest"
)

const kafkaPartitions = 4

func init() {
	transports["kafka"] = transport{
		start: startKafka, startPrivate: startPrivateKafka,
		publisher: func(address string, logger watermill.LoggerAdapter) (message.Publisher, error) {
			return newKafkaPublisher(strings.Split(address, ","), logger)
		},
		subscriber: func(s subscription, logger watermill.LoggerAdapter) (message.Subscriber, error) {
			return newKafkaSubscriber(strings.Split(s.address, ","), kafkaGroup(s), s.ackTimeout, logger)
		},
		classify: classifyKafka, prepare: prepareKafka, left: leftInKafka, ordered: true,
	}
}

// kafkaGroup includes the topic, because a group's name is global and tests can share a cluster.
func kafkaGroup(s subscription) string { return s.topic + "_" + s.group }

// startKafka uses kfake unless the environment names a cluster.
func startKafka(t *testing.T) broker {
	if address := os.Getenv(kafkatest.Variable); address != "" {
		return broker{address: address}
	}
	_, b := startKfake(t)
	return b
}

func startKfake(t *testing.T) (*kfake.Cluster, broker) {
	cluster, err := kfake.NewCluster(kfake.NumBrokers(1))
	require.NoError(t, err)
	t.Cleanup(cluster.Close)
	return cluster, broker{
		address: cluster.ListenAddrs()[0],
		forget:  func(s subscription) error { return removeMembers(cluster, kafkaGroup(s)) },
	}
}

// removeMembers replaces the session timeout. kfake can fail to expire a member that dies during
// JoinGroup, and that member keeps its partitions.
func removeMembers(cluster *kfake.Cluster, group string) error {
	info := cluster.GroupInfo(group)
	if info == nil {
		return nil
	}

	coordinator := sarama.NewBroker(cluster.ListenAddrs()[0])
	if err := coordinator.Open(kafka.DefaultSaramaSubscriberConfig()); err != nil {
		return err
	}

	var errs []error
	for _, member := range info.Members {
		_, err := coordinator.LeaveGroup(&sarama.LeaveGroupRequest{GroupId: group, MemberId: member.MemberID})
		errs = append(errs, err)
	}

	return errors.Join(append(errs, coordinator.Close())...)
}

// startPrivateKafka uses kfake unless the environment selects Kafka's binaries. The outage kills a real broker.
func startPrivateKafka(t *testing.T) broker {
	if os.Getenv(services.KafkaBinVariable) != "" {
		node := servicetest.KafkaCluster(t, services.KafkaOptions{Nodes: 1}).Nodes[0]
		return broker{
			address: node.URL,
			stop:    func() { require.NoError(t, node.Kill()) },
			restart: func() { require.NoError(t, node.Start(t.Context())) },
		}
	}

	port, err := services.FreePort()
	require.NoError(t, err)

	dir := t.TempDir()
	var cluster *kfake.Cluster
	start := func() {
		cluster, err = kfake.NewCluster(kfake.Ports(port), kfake.DataDir(dir))
		require.NoError(t, err)
	}

	start()
	stop := func() { cluster.Close() }
	t.Cleanup(stop)

	return broker{address: cluster.ListenAddrs()[0], stop: stop, restart: start}
}

func kafkaAdmin(t *testing.T, address string) (sarama.Client, sarama.ClusterAdmin) {
	client, err := sarama.NewClient(strings.Split(address, ","), kafka.DefaultSaramaSubscriberConfig())
	require.NoError(t, err)
	admin, err := sarama.NewClusterAdminFromClient(client)
	require.NoError(t, err)
	return client, admin
}

func prepareKafka(t *testing.T, s subscription) {
	client, err := kgo.NewClient(kgo.SeedBrokers(strings.Split(s.address, ",")...))
	require.NoError(t, err)
	t.Cleanup(client.Close)

	request := kmsg.NewPtrMetadataRequest()
	request.Topics = []kmsg.MetadataRequestTopic{{Topic: &s.topic}}
	response, err := request.RequestWith(t.Context(), client)
	require.NoError(t, err)

	if response.Topics[0].ErrorCode == 0 {
		return
	}

	topic := &kafkatest.Topic{Name: s.topic, Partitions: kafkaPartitions, Client: client}
	topic.Create(t)
	t.Cleanup(func() { topic.Delete(t) })
}

func leftInKafka(t *testing.T, s subscription) (left int) {
	client, admin := kafkaAdmin(t, s.address)
	defer func() { require.NoError(t, admin.Close()) }()

	partitions, err := client.Partitions(s.topic)
	require.NoError(t, err)
	committed, err := admin.ListConsumerGroupOffsets(kafkaGroup(s), map[string][]int32{s.topic: partitions})
	require.NoError(t, err)

	for _, partition := range partitions {
		end, err := client.GetOffset(s.topic, partition, sarama.OffsetNewest)
		require.NoError(t, err)
		left += int(end)
		if block := committed.GetBlock(s.topic, partition); block != nil && block.Offset > 0 { // -1 means no commit
			left -= int(block.Offset)
		}
	}

	return left
}
