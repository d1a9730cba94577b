package kafkatest

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/watermill-inbox/watermill-inbox/internal/timeutil"
)

// patience limits the creation or deletion of a topic.
const patience = 2 * time.Minute

// AwaitTopic waits until every broker knows a new topic and every partition's leader answers.
// Kafka confirms a creation before that.
func AwaitTopic(ctx context.Context, client *kgo.Client, topic string, partitions int32) error {
	return poll(ctx, "the new topic "+topic, func(ctx context.Context) error {
		views, err := describe(ctx, client, topic)
		if err != nil {
			return err
		}

		for _, view := range views {
			if len(view.Partitions) != int(partitions) {
				return errors.Join(fmt.Errorf("a broker knows %d of %d partitions", len(view.Partitions), partitions), kerr.ErrorForCode(view.ErrorCode))
			}
		}

		for _, p := range views[0].Partitions {
			if err := askLeader(ctx, client, topic, p); err != nil {
				return fmt.Errorf("partition %d: %w", p.Partition, err)
			}
		}

		return nil
	})
}

// askLeader bypasses the client's metadata cache, which can describe a deleted topic with the same name.
func askLeader(ctx context.Context, client *kgo.Client, topic string, p kmsg.MetadataResponseTopicPartition) error {
	if p.Leader < 0 {
		return kerr.LeaderNotAvailable
	}

	request := kmsg.NewPtrListOffsetsRequest()
	request.Topics = []kmsg.ListOffsetsRequestTopic{{
		Topic: topic, Partitions: []kmsg.ListOffsetsRequestTopicPartition{{Partition: p.Partition, CurrentLeaderEpoch: -1, Timestamp: -1}},
	}}

	response, err := request.RequestWith(ctx, client.Broker(int(p.Leader)))
	if err != nil {
		return err
	}

	return kerr.ErrorForCode(response.Topics[0].Partitions[0].ErrorCode)
}

// awaitDeleted waits until no broker knows the topic. It compares IDs, because a running client can recreate the name.
func awaitDeleted(ctx context.Context, client *kgo.Client, topic string, id [16]byte) error {
	return poll(ctx, "the deletion of topic "+topic, func(ctx context.Context) error {
		views, err := describe(ctx, client, topic)
		for _, view := range views {
			if view.ErrorCode != kerr.UnknownTopicOrPartition.Code && view.TopicID == id {
				return errors.New("a broker still knows the topic")
			}
		}
		return err
	})
}

// describe returns each broker's view of the topic.
func describe(ctx context.Context, client *kgo.Client, topic string) (views []kmsg.MetadataResponseTopic, _ error) {
	request := kmsg.NewPtrMetadataRequest()
	request.Topics = []kmsg.MetadataRequestTopic{{Topic: &topic}}

	cluster, err := request.RequestWith(ctx, client)
	if err != nil {
		return nil, err
	}
	if len(cluster.Brokers) == 0 {
		return nil, kerr.BrokerNotAvailable
	}

	for _, broker := range cluster.Brokers {
		response, err := request.RequestWith(ctx, client.Broker(int(broker.NodeID)))
		if err != nil {
			return nil, err
		}
		views = append(views, response.Topics...)
	}

	return views, nil
}

func poll(ctx context.Context, subject string, check func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()

	for {
		err := check(ctx)
		if err == nil {
			return nil
		}

		if !timeutil.Sleep(ctx, 20*time.Millisecond) {
			return fmt.Errorf("wait for %s: %w", subject, err)
		}
	}
}
