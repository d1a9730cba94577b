//go:build extended

package lifecycle_test

import (
	"errors"
	"strconv"
	"testing"
	"time"

	"github.com/IBM/sarama"
	wmkafka "github.com/ThreeDotsLabs/watermill-kafka/v3/pkg/kafka"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/twmb/franz-go/pkg/kgo"
	"pgregory.net/rapid"

	"github.com/watermill-inbox/watermill-inbox/router/kafka"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/kafkatest"
)

// idSource is how the records of a sequence are identified.
type idSource string

const (
	watermillID idSource = "Watermill ID"
	fallbackID  idSource = "fallback ID" // records have no Watermill ID, and MessageID falls back to eventIDHeader
	derivedID   idSource = "derived ID"  // records have no ID, so the subscriber derives it

	eventIDHeader = "event_id"
)

// keyedKafka gives each sequence a topic and a consumer group, both named like its queue.
type keyedKafka struct {
	t       *testing.T
	cluster *kafkatest.Topic // only its brokers and its client are used
}

func (keyedKafka) draw(t *rapid.T, cfg *keyedConfig) {
	sources := []idSource{watermillID, fallbackID, derivedID}
	topic := index(t, 2*len(sources)) // each source with 1 or 2 partitions
	cfg.Partitions = 1 + topic/len(sources)
	cfg.IDs = sources[topic%len(sources)]
	cfg.RecordKeys = !oneIn(t, 3)
	cfg.Switches = cfg.RecordKeys && !oneIn(t, 2) // a switch changes only the subscriber
	cfg.Nacks = !cfg.RecordKeys && oneIn(t, 2)    // without OrderingKey, this setting orders whole partitions
	if cfg.Switches && cfg.IDs == derivedID {
		cfg.IDs = fallbackID // watermill-kafka derives no IDs
	}
}

func (b keyedKafka) topic(s *keyedSystem) *kafkatest.Topic {
	return &kafkatest.Topic{Name: s.queue, Partitions: int32(s.cfg.Partitions), Fake: b.cluster.Fake, Client: b.cluster.Client}
}

func (b keyedKafka) create(s *keyedSystem) { b.topic(s).Create(b.t) }

func (b keyedKafka) delete(s *keyedSystem) error {
	b.topic(s).Delete(b.t)
	return nil
}

func (b keyedKafka) publish(s *keyedSystem, msg *message.Message) error {
	record, err := kafka.DefaultMarshaler{}.Marshal(s.queue, msg)
	if err != nil {
		return err
	}

	switch s.cfg.IDs {
	case fallbackID:
		record.Headers = []kgo.RecordHeader{{Key: eventIDHeader, Value: []byte(msg.UUID)}}
	case derivedID:
		record.Headers = nil
	}

	key := payloadOf(msg).Key
	record.Partition = int32(key % s.cfg.Partitions)

	if s.cfg.RecordKeys {
		record.Key = []byte(strconv.Itoa(key))
	}

	return b.cluster.Client.ProduceSync(b.t.Context(), record).FirstErr()
}

func (b keyedKafka) subscriber(s *keyedSystem, replica int) (message.Subscriber, error) {
	const heartbeat, rebalance, session = handover, 500 * time.Millisecond, 6 * time.Second
	id := strconv.Itoa(replica)
	if !s.serial[replica] {
		return kafka.NewSubscriber(kafka.SubscriberConfig{Brokers: b.cluster.Brokers, ConsumerGroup: s.queue, InFlight: s.cfg.InFlight, Options: []kgo.Opt{
			kgo.ClientID(id), kgo.HeartbeatInterval(heartbeat), kgo.RebalanceTimeout(rebalance), kgo.SessionTimeout(session),
		}}, nil)
	}

	cfg := wmkafka.DefaultSaramaSubscriberConfig()
	cfg.ClientID = id
	cfg.Consumer.Offsets.Initial = sarama.OffsetOldest
	cfg.Consumer.MaxWaitTime = 100 * time.Millisecond
	g := &cfg.Consumer.Group
	g.Heartbeat.Interval = heartbeat
	g.Rebalance.Timeout = rebalance
	g.Rebalance.Retry.Backoff = heartbeat
	g.Session.Timeout = session

	return wmkafka.NewSubscriber(wmkafka.SubscriberConfig{
		Brokers: b.cluster.Brokers, ConsumerGroup: s.queue, Unmarshaler: wmkafka.DefaultMarshaler{}, OverwriteSaramaConfig: cfg, ReconnectRetrySleep: heartbeat,
	}, nil)
}

// awaitStopped does not wait, because the group coordinates the replicas.
func (keyedKafka) awaitStopped(*keyedSystem) error { return nil }

// reconnect evicts a replica from the group. Its partitions are reassigned before it can commit their offsets.
func (b keyedKafka) reconnect(s *keyedSystem, replica int) error {
	members, _, err := kafkatest.Members(b.t.Context(), b.cluster.Client, s.queue)
	for _, member := range members[strconv.Itoa(replica)] {
		err = errors.Join(err, kafkatest.Evict(b.t.Context(), b.cluster.Client, s.queue, member))
	}
	time.Sleep(handover / 2) // the next verdict arrives before or after the replica notices
	return err
}
