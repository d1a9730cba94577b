package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services"
	"github.com/watermill-inbox/watermill-inbox/router/kafka"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/kafkatest"
)

const (
	kafkaBrokers    = 3
	kafkaPartitions = 6
	minSession      = 6 * time.Second // the default of group.min.session.timeout.ms
)

// kafkaSite is a site with one Kafka topic instead of RabbitMQ.
type kafkaSite struct {
	*site
	kafkaAssignment
	fake    *kfake.Cluster    // nil on a real cluster
	cluster *services.Cluster // nil on kfake and on the user's cluster
	client  *kgo.Client
	counts  *counter
	orders  atomic.Int64 // committed to the outbox
	records atomic.Int64 // read from the topic, including duplicates
}

func kafkaGroup(topic, consumer string) string { return topic + "_" + consumer }

func (k *kafkaSite) groups() []string {
	return []string{kafkaGroup(k.topics, billing), kafkaGroup(k.topics, ledger)}
}

// connect creates the topic on the trial's cluster, on the user's cluster, or else on kfake, and starts to observe it.
func (k *kafkaSite) connect(ctx context.Context, random *rand.Rand) (err error) {
	topic := kmsg.CreateTopicsRequestTopic{Topic: k.topics, NumPartitions: kafkaPartitions, ReplicationFactor: -1}
	if k.cluster != nil {
		k.Brokers = k.cluster.URLs()
		k.Session = minSession
		topic.ReplicationFactor = kafkaBrokers
		topic.Configs = []kmsg.CreateTopicsRequestTopicConfig{{Name: "min.insync.replicas", Value: new("2")}}
	} else if brokers := os.Getenv(kafkatest.Variable); brokers != "" {
		k.Brokers = strings.Split(brokers, ",")
		k.Session = minSession
	} else {
		if k.fake, err = kfake.NewCluster(kfake.NumBrokers(kafkaBrokers), kfake.GroupMinSessionTimeout(lease)); err != nil {
			return err
		}
		k.leaving = append(k.leaving, func() error { k.fake.Close(); return nil })
		k.Brokers = k.fake.ListenAddrs()
		k.Session = lease
	}

	k.client, err = kgo.NewClient(kgo.SeedBrokers(k.Brokers...), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.MetadataMinAge(metadataAge))
	if err != nil {
		return err
	}

	k.leaving = append(k.leaving, func() error { k.client.Close(); return nil })
	request := kmsg.NewPtrCreateTopicsRequest()
	request.Topics = []kmsg.CreateTopicsRequestTopic{topic}

	response, err := request.RequestWith(ctx, k.client)
	if err == nil {
		err = kerr.ErrorForCode(response.Topics[0].ErrorCode)
	}
	if err != nil {
		return fmt.Errorf("create the Kafka topic: %w", err)
	}

	// A broker learns of the topic some time after the controller has created it.
	if _, err := k.lag(ctx); err != nil {
		return err
	}

	running, cancel := context.WithCancel(ctx)
	var background sync.WaitGroup
	background.Go(func() { k.observe(running, random) })

	if k.fake != nil {
		background.Go(func() { kafkatest.ExpireMembers(running, k.fake, k.client, k.Session, k.groups()...) })
	}

	k.leaving = append(k.leaving, func() error {
		cancel()
		background.Wait()
		return k.deleteTopic(context.WithoutCancel(ctx))
	})

	return nil
}

func (k *kafkaSite) deleteTopic(ctx context.Context) error {
	request := kmsg.NewPtrDeleteTopicsRequest()
	request.TopicNames = []string{k.topics}
	request.Topics = []kmsg.DeleteTopicsRequestTopic{{Topic: &k.topics}}
	response, err := request.RequestWith(ctx, k.client)
	if err != nil {
		return err
	}
	return kerr.ErrorForCode(response.Topics[0].ErrorCode)
}

// observe adds the topic's records to the history, and publishes one in 25 of them again.
func (k *kafkaSite) observe(ctx context.Context, random *rand.Rand) {
	k.client.AddConsumeTopics(k.topics)
	var next [kafkaPartitions]int64
	for ctx.Err() == nil {
		k.client.PollFetches(ctx).EachRecord(func(r *kgo.Record) {
			if r.Offset < next[r.Partition] { // kfake can rewind its clients after a leader change
				return
			}

			next[r.Partition] = r.Offset + 1
			msg, _ := kafka.DefaultMarshaler{}.Unmarshal(r) // never fails
			k.see(msg.UUID)
			k.records.Add(1)

			if random.IntN(25) == 0 {
				k.client.Produce(ctx, &kgo.Record{Topic: r.Topic, Partition: r.Partition, Key: r.Key, Value: r.Value, Headers: r.Headers}, nil)
			}
		})
	}
}

// lag returns the number of records that the observer has not read, plus those that each group has not committed.
// It waits until every partition has a leader.
func (k *kafkaSite) lag(ctx context.Context) (lag int, err error) {
	err = poll(ctx, "the offsets of "+k.topics, 50*time.Millisecond, func() (_ bool, err error) {
		lag, err = k.readLag(ctx)
		return true, err
	})
	return lag, err
}

func (k *kafkaSite) readLag(ctx context.Context) (int, error) {
	request := kmsg.NewPtrListOffsetsRequest()
	request.Topics = []kmsg.ListOffsetsRequestTopic{{Topic: k.topics}}
	for p := range int32(kafkaPartitions) {
		request.Topics[0].Partitions = append(request.Topics[0].Partitions, kmsg.ListOffsetsRequestTopicPartition{Partition: p, CurrentLeaderEpoch: -1, Timestamp: -1})
	}

	response, err := request.RequestWith(ctx, k.client)
	if err != nil {
		return 0, err
	}

	var end int64
	for _, p := range response.Topics[0].Partitions {
		end = end + p.Offset
		err = errors.Join(err, kerr.ErrorForCode(p.ErrorCode))
	}

	lag := end - k.records.Load()
	for _, group := range k.groups() {
		committed, err := (&kmsg.OffsetFetchRequest{Group: group}).RequestWith(ctx, k.client)
		if err != nil {
			return 0, err
		}

		lag += end
		for _, topic := range committed.Topics {
			for _, p := range topic.Partitions {
				lag -= max(p.Offset, 0)
			}
		}
	}

	return int(lag), err
}

// awaitMembership waits until the current process of m is in all groups and has its partitions, or until it is in none.
func (k *kafkaSite) awaitMembership(ctx context.Context, m *member, joined bool) error {
	for _, group := range k.groups() {
		err := poll(ctx, m.given.Name+" to join or leave "+group, 50*time.Millisecond, func() (bool, error) {
			members, stable, err := kafkatest.Members(ctx, k.client, group)
			_, found := members[clientID(m.given.Name, m.pid())]
			return found == joined && (stable || !joined), err
		})
		if err != nil {
			return fmt.Errorf("%w; see %s", err, m.log)
		}
	}

	return nil
}

// poll calls done until it returns true without an error. It retries errors, because a broker may be unavailable.
func poll(ctx context.Context, subject string, interval time.Duration, done func() (bool, error)) error {
	for end := time.Now().Add(patience); ctx.Err() == nil; pause(ctx, interval) {
		ok, err := done()
		if ok && err == nil {
			return nil
		}

		if time.Now().After(end) {
			return errors.Join(fmt.Errorf("timed out after %s waiting for %s", patience, subject), err)
		}
	}

	return ctx.Err()
}
