//go:build extended

package kafka_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/IBM/sarama"
	wmkafka "github.com/ThreeDotsLabs/watermill-kafka/v3/pkg/kafka"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router/kafka"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/fixture"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/kafkatest"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// pubTimeout is for tests in which some messages time out while others must succeed.
const pubTimeout = 2 * time.Second

func pubOpen(t *testing.T, topic *kafkatest.Topic, cfg kafka.PublisherConfig) *kafka.Publisher {
	cfg.Brokers = topic.Brokers
	p, err := kafka.NewPublisher(cfg, nil)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, p.Close()) })
	return p
}

// pubMessages returns a message for each ID. The part before a slash is the ordering key. With two
// partitions, key a belongs to partition 0 and key b to partition 1.
func pubMessages(ids ...string) (messages []*message.Message) {
	for _, id := range ids {
		msg := message.NewMessage(id, []byte(id))
		if key, _, found := strings.Cut(id, "/"); found {
			outboxstore.SetOrderingKey(msg, key)
		}
		messages = append(messages, msg)
	}
	return messages
}

// pubRead returns at least n records from the start of the topic.
func pubRead(t *testing.T, topic *kafkatest.Topic, n int) (records []*kgo.Record) {
	client, err := kgo.NewClient(kgo.SeedBrokers(topic.Brokers...), kgo.ConsumeTopics(topic.Name), kgo.FetchMaxWait(50*time.Millisecond))
	require.NoError(t, err)
	defer client.Close()

	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()

	for len(records) < n {
		fetches := client.PollFetches(ctx)
		require.NoError(t, fetches.Err())
		records = append(records, fetches.Records()...)
	}

	return records
}

// pubRequire checks the topic's values, sorted by key and then by offset.
func pubRequire(t *testing.T, topic *kafkatest.Topic, want ...string) {
	t.Helper()
	records := pubRead(t, topic, len(want))
	slices.SortStableFunc(records, func(a, b *kgo.Record) int { return slices.Compare(a.Key, b.Key) })
	var got []string
	for _, r := range records {
		got = append(got, string(r.Value))
	}
	require.Equal(t, want, got)
}

type pubMarshaler func(*message.Message) (*kgo.Record, error)

func (f pubMarshaler) Marshal(_ string, msg *message.Message) (*kgo.Record, error) { return f(msg) }

func TestC15_KeysGoToThePartitionsOfWatermillKafka(t *testing.T) {
	t.Parallel()

	for _, partitions := range []int32{1, 2, 3, 7, 12, 16, 50} {
		topic := kafkatest.New(t, partitions)
		var ids []string
		for i := range 500 {
			ids = append(ids, fmt.Sprintf("%s%d/", strings.Repeat("é\xff", i%9), i*int(partitions)))
		}

		require.NoError(t, pubOpen(t, topic, kafka.PublisherConfig{}).Publish(topic.Name, pubMessages(ids...)...))
		reference := wmkafka.DefaultSaramaSyncPublisherConfig().Producer.Partitioner(topic.Name)
		for _, r := range pubRead(t, topic, len(ids)) {
			require.Equal(t, string(r.Value), string(r.Key)+"/")
			want, err := reference.Partition(&sarama.ProducerMessage{Key: sarama.ByteEncoder(r.Key)}, partitions)
			require.NoError(t, err)
			require.Equal(t, want, r.Partition, "key %q, %d partitions", r.Key, partitions)
		}
	}
}

func TestC15_RecordsEqualThoseOfWatermillKafka(t *testing.T) {
	t.Parallel()

	topic := kafkatest.New(t, 1)
	reference, err := wmkafka.NewPublisher(wmkafka.PublisherConfig{Brokers: topic.Brokers, Marshaler: wmkafka.DefaultMarshaler{}}, nil)
	require.NoError(t, err)
	defer func() { require.NoError(t, reference.Close()) }()

	messages := pubMessages("tombstone", "empty", "large")
	messages[0].Payload = nil
	messages[1].Payload = []byte{}
	messages[2].Payload = make([]byte, 1<<20-1000)
	messages[0].Metadata = message.Metadata{"binary": "\x00\xff", "empty": ""}
	require.NoError(t, reference.Publish(topic.Name, messages...))
	require.NoError(t, pubOpen(t, topic, kafka.PublisherConfig{}).Publish(topic.Name, messages...))

	records := pubRead(t, topic, 6)
	for i, got := range records[3:] {
		assert.Equal(t, records[i].Key, got.Key)
		assert.Equal(t, records[i].Value, got.Value)
		assert.Equal(t, i == 0, got.Value == nil)
		assert.ElementsMatch(t, records[i].Headers, got.Headers)
	}
}

func TestPublisherSpreadsMessagesWithoutAKey(t *testing.T) {
	t.Parallel()
	topic := kafkatest.New(t, 4)
	require.NoError(t, pubOpen(t, topic, kafka.PublisherConfig{}).Publish(topic.Name, pubMessages(slices.Repeat([]string{"id"}, 40)...)...))
	var counts [4]int
	for _, r := range pubRead(t, topic, 40) {
		counts[r.Partition]++
	}
	assert.NotContains(t, counts, 0)
}

func TestPublisherUsesACustomMarshaler(t *testing.T) {
	t.Parallel()

	topic := kafkatest.New(t, 1)
	p := pubOpen(t, topic, kafka.PublisherConfig{Marshaler: pubMarshaler(func(msg *message.Message) (*kgo.Record, error) {
		records := map[string]*kgo.Record{"a/own": {Key: []byte("own")}, "a/none": {}, "b/next": {}}
		errs := map[string]error{"b/invalid": assert.AnError, "registry": outboxstore.Unavailable(assert.AnError)}
		return records[msg.UUID], errs[msg.UUID]
	})})

	errs := p.PublishEach(topic.Name, pubMessages("b/invalid", "b/next", "registry", "nil", "a/own", "a/none")...)
	for i, want := range []error{outboxstore.ErrRejected, outboxstore.ErrBusy, outboxstore.ErrUnavailable, outboxstore.ErrRejected, nil, nil} {
		require.ErrorIs(t, errs[i], want, i)
	}

	require.NotErrorIs(t, errs[2], outboxstore.ErrRejected)
	records := pubRead(t, topic, 2)
	assert.Equal(t, "own", string(records[0].Key))
	assert.Equal(t, "a", string(records[1].Key))
}

func TestC15_InvalidPublisherInputFailsQuickly(t *testing.T) {
	t.Parallel()

	topic := kafkatest.NewFake(t, 1)
	for want, cfg := range map[string]kafka.PublisherConfig{
		"Timeout must be":            {Timeout: 10},
		"Options[0] is nil":          {Options: []kgo.Opt{nil}},
		"acks":                       {Options: []kgo.Opt{kgo.RequiredAcks(kgo.LeaderAck())}},
		"kgo.DisableIdempotentWrite": {Options: []kgo.Opt{kgo.RequiredAcks(kgo.NoAck()), kgo.DisableIdempotentWrite()}},
		"transaction":                {Options: []kgo.Opt{kgo.TransactionalID("id")}},
		"kgo.ManualFlushing":         {Options: []kgo.Opt{kgo.ManualFlushing()}},
		"kgo.ConsumerGroup":          {Options: []kgo.Opt{kgo.ConsumerGroup("group")}},
	} {
		cfg.Brokers = topic.Brokers
		_, err := kafka.NewPublisher(cfg, nil)
		require.ErrorContains(t, err, want)
	}

	_, err := kafka.NewPublisher(kafka.PublisherConfig{}, nil)
	require.ErrorContains(t, err, "Brokers is empty")

	p := pubOpen(t, topic, kafka.PublisherConfig{})
	for _, name := range []string{"", "a b", strings.Repeat("a", 250)} {
		require.ErrorIs(t, p.Publish(name, pubMessages("1")...), outboxstore.ErrRejected)
	}
}

func TestC15_RetryAfterAnAppendAddsNoDuplicate(t *testing.T) {
	t.Parallel()

	topic := kafkatest.NewFake(t, 1)
	fault := topic.Fake.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.Produce}, Err: kerr.NotEnoughReplicasAfterAppend, When: func(r kmsg.Request) bool {
		return r.(*kmsg.ProduceRequest).Acks == -1
	}})

	require.NoError(t, pubOpen(t, topic, kafka.PublisherConfig{}).Publish(topic.Name, pubMessages("a/1", "a/2")...))
	assert.Equal(t, 1, fault.Hits())
	assert.GreaterOrEqual(t, pubRead(t, topic, 1)[0].ProducerID, int64(0))

	pubRequire(t, topic, "a/1", "a/2")
}

func TestC15_OversizedRecordFailsOnlyItsKey(t *testing.T) {
	t.Parallel()

	for _, size := range []int{5000, 2 << 20} { // above the broker's limit, and above the client's
		topic := kafkatest.NewFake(t, 1, kfake.BrokerConfigs(map[string]string{"message.max.bytes": "4000"}))
		p := pubOpen(t, topic, kafka.PublisherConfig{})
		var want []string
		var calls sync.WaitGroup
		for i := range 8 {
			key := strconv.Itoa(i)
			want = append(want, key+"/1", key+"/2", key+"x/1")
			calls.Go(func() {
				messages := pubMessages(key+"/1", "large/1", "large/2", key+"/2", key+"x/1")
				messages[1].Payload = make([]byte, size)
				errs := p.PublishEach(topic.Name, messages...)
				for i, want := range []error{nil, outboxstore.ErrRejected, outboxstore.ErrBusy, nil, nil} {
					assert.ErrorIs(t, errs[i], want, i)
				}
			})
		}

		calls.Wait()
		pubRequire(t, topic, want...)
	}
}

func TestC15_UnavailablePartitionFailsOnlyItsMessages(t *testing.T) {
	t.Parallel()

	topic := kafkatest.NewFake(t, 2)
	p := pubOpen(t, topic, kafka.PublisherConfig{Timeout: pubTimeout})
	fault := topic.Fake.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.Produce}, Partitions: []int32{0}, Err: kerr.NotEnoughReplicas, Count: -1})

	errs := p.PublishEach(topic.Name, pubMessages("a/1", "b/1", "a/2", "b/2")...)
	for i, want := range []error{outboxstore.ErrBusy, nil, outboxstore.ErrBusy, nil} {
		require.ErrorIs(t, errs[i], want, i)
	}

	// The next message fails before the full timeout, which its context would not outlast.
	ctx, cancel := context.WithTimeout(t.Context(), pubTimeout)
	defer cancel()

	retry := pubMessages("a/1")[0]
	retry.SetContext(ctx)
	require.ErrorContains(t, p.Publish(topic.Name, retry), "replicas of partition 0")

	fault.Remove()
	pubRetry(t, p, topic, "a/1", "a/2")
	pubRequireOrder(t, topic, "a/1", "a/2")
}

// pubRetry publishes each message until it succeeds.
func pubRetry(t *testing.T, p *kafka.Publisher, topic *kafkatest.Topic, ids ...string) {
	for _, msg := range pubMessages(ids...) {
		testutil.EventuallyNoError(t, "the publishing of "+msg.UUID, func() error { return p.Publish(topic.Name, msg) })
	}
}

// pubRequireOrder checks the values of key a. A record that timed out may directly precede its retry.
func pubRequireOrder(t *testing.T, topic *kafkatest.Topic, want ...string) {
	t.Helper()
	var got []string
	for _, r := range pubRead(t, topic, pubStored(topic)) {
		if string(r.Key) == "a" {
			got = append(got, string(r.Value))
		}
	}
	require.Equal(t, want, slices.Compact(got))
}

func pubStored(topic *kafkatest.Topic) (n int) {
	for _, partition := range topic.Fake.PartitionInfos(topic.Name) {
		n += int(partition.HighWatermark)
	}
	return n
}

// If the next record reused the sequence number of the abandoned record, Kafka would discard it.
func TestC15_RecordAfterAnUnacknowledgedAppendIsStored(t *testing.T) {
	t.Parallel()
	topic := kafkatest.NewFake(t, 1)
	p := pubOpen(t, topic, kafka.PublisherConfig{Timeout: pubTimeout})
	fault := topic.Fake.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.Produce}, Err: kerr.RequestTimedOut, Count: -1})
	require.ErrorIs(t, p.Publish(topic.Name, pubMessages("a/1")...), outboxstore.ErrBusy)
	fault.Remove()
	pubRetry(t, p, topic, "a/2", "a/3")
	pubRequireOrder(t, topic, "a/1", "a/2", "a/3")
}

func TestC15_ForwarderSurvivesAnUnavailablePartition(t *testing.T) {
	t.Parallel()

	topic := kafkatest.NewFake(t, 2)
	store := outboxstore.New(uow.New(uow.SQLX(fixture.OpenSQLite(t)), dialect.SQLite))
	add := func(ids ...string) {
		for _, msg := range pubMessages(ids...) {
			_, err := store.AppendOwn(t.Context(), outboxstore.FromMessage(topic.Name, msg))
			require.NoError(t, err)
		}
	}

	p := pubOpen(t, topic, kafka.PublisherConfig{Timeout: 300 * time.Millisecond})
	pubRetry(t, p, topic, "b/0") // loads the topic's partitions
	fault := topic.Fake.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.Produce}, Partitions: []int32{0}, Err: kerr.NotEnoughReplicas, Count: -1})
	add("a/1", "a/2", "a/3")

	fixture.StartForwarder(t, store, p,
		// A backoff of the whole topic would last for MinRetry.
		outboxstore.ForwarderConfig{MaxRejections: 1, MinRetry: time.Hour, MaxRetry: time.Hour, MaxPause: 50 * time.Millisecond, Poll: 20 * time.Millisecond})
	testutil.EventuallyNoError(t, "four failed produce requests", func() error {
		if n := fault.Hits(); n < 4 {
			return fmt.Errorf("got %d", n)
		}
		return nil
	})

	add("b/1", "b/2")
	pubRead(t, topic, 3)
	fault.Remove()
	fixture.RequireForwarded(t, store)
	pubRequireOrder(t, topic, "a/1", "a/2", "a/3")
}

func TestC15_CallsEndDuringAnOutage(t *testing.T) {
	t.Parallel()

	for name, begin := range map[string]func(*kfake.Cluster){
		"stopped": (*kfake.Cluster).Close,
		"hanging": func(c *kfake.Cluster) {
			c.Control(func(kmsg.Request) (kmsg.Response, error, bool) {
				c.KeepControl()
				return nil, nil, true
			})
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()

			topic := kafkatest.NewFake(t, 1)
			p := pubOpen(t, topic, kafka.PublisherConfig{Timeout: 200 * time.Millisecond})
			testutil.EventuallyNoError(t, "a successful ping and publish", func() error {
				return errors.Join(p.Ping(t.Context()), p.Publish(topic.Name, pubMessages("1")...))
			})

			begin(topic.Fake)
			require.ErrorIs(t, p.Publish(topic.Name, pubMessages("a/1", "a/2", "3")...), outboxstore.ErrUnavailable)
			require.ErrorContains(t, p.Ping(t.Context()), "no broker is available")

			require.NoError(t, p.Close())
			require.ErrorIs(t, p.Publish(topic.Name, pubMessages("4")...), kafka.ErrClosed)
			require.ErrorIs(t, p.Ping(t.Context()), kafka.ErrClosed)
		})
	}
}

func TestC15_CancellationAndCloseLetOtherMessagesFinish(t *testing.T) {
	t.Parallel()

	topic := kafkatest.NewFake(t, 1)
	p := pubOpen(t, topic, kafka.PublisherConfig{Timeout: time.Minute})
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()

	fault := topic.Fake.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.Produce}, Err: kerr.NotEnoughReplicas, Count: -1})
	messages := pubMessages("b/1", "a/1", "a/2")
	messages[0].SetContext(ctx)
	var errs []error
	var calls sync.WaitGroup

	calls.Go(func() { errs = p.PublishEach(topic.Name, messages...) })
	testutil.Eventually(t, "a failed produce request", func() bool { return fault.Hits() > 0 })

	cancel()
	calls.Go(func() { assert.NoError(t, p.Close()) })
	testutil.Eventually(t, "the start of Close", func() bool { return errors.Is(p.Ping(t.Context()), kafka.ErrClosed) })

	fault.Remove()
	calls.Wait()
	require.ErrorIs(t, errs[0], context.Canceled)

	require.NoError(t, errors.Join(errs[1:]...))
	pubRequireOrder(t, topic, "a/1", "a/2")
}

func TestC15_PublisherRecoversWhenATopicIsRecreated(t *testing.T) {
	t.Parallel()

	topic := kafkatest.NewFake(t, 4)
	p := pubOpen(t, topic, kafka.PublisherConfig{Options: []kgo.Opt{kgo.MetadataMinAge(10 * time.Millisecond)}})
	ids := []string{"a/1", "a/2", "b/1", "c/1", "d/1"}
	require.NoError(t, p.Publish(topic.Name, pubMessages(ids...)...))

	for _, publishWhileMissing := range []bool{false, true} {
		topic.Delete(t)
		if publishWhileMissing {
			require.ErrorIs(t, p.Publish(topic.Name, pubMessages("missing")...), outboxstore.ErrBusy)
		}

		topic.Partitions--
		topic.Create(t)
		require.NoError(t, p.Publish(topic.Name, pubMessages(ids...)...))
		pubRequire(t, topic, ids...)
	}
}

// The client counts a partition's unknown-topic errors until its next success. An outdated response can
// arrive after the topic has returned.
func TestC15_OneUnknownTopicErrorDoesNotFailAMessage(t *testing.T) {
	t.Parallel()

	topic := kafkatest.NewFake(t, 1)
	p := pubOpen(t, topic, kafka.PublisherConfig{Options: []kgo.Opt{kgo.MetadataMinAge(10 * time.Millisecond), kgo.UnknownTopicRetries(1)}})
	unknown := kfake.Fault{Keys: []kmsg.Key{kmsg.Produce}, Err: kerr.UnknownTopicOrPartition, Count: -1}
	fault := topic.Fake.Fault(unknown)
	require.ErrorIs(t, p.Publish(topic.Name, pubMessages("missing")...), kerr.UnknownTopicOrPartition)

	fault.Remove()

	unknown.Count = 1
	topic.Fake.Fault(unknown)
	require.NoError(t, p.Publish(topic.Name, pubMessages("1")...))
	pubRequire(t, topic, "1")
}

// The client gives up on a record that Kafka may have stored. Its copy must precede the key's next record.
func TestC15_ResendAfterAnUnknownTopicErrorKeepsTheOrder(t *testing.T) {
	t.Parallel()
	topic := kafkatest.NewFake(t, 1)
	p := pubOpen(t, topic, kafka.PublisherConfig{Options: []kgo.Opt{kgo.MetadataMinAge(10 * time.Millisecond), kgo.UnknownTopicRetries(0)}})
	produce := []kmsg.Key{kmsg.Produce}
	topic.Fake.Fault(kfake.Fault{Keys: produce, Err: kerr.NotEnoughReplicasAfterAppend}, kfake.Fault{Keys: produce, Err: kerr.UnknownTopicOrPartition})
	require.NoError(t, p.Publish(topic.Name, pubMessages("a/1", "a/2", "a/3")...))
	pubRequireOrder(t, topic, "a/1", "a/2", "a/3")
}

func TestC15_PublisherRecoversWhenAPermissionIsGranted(t *testing.T) {
	t.Parallel()

	for key, denial := range map[kmsg.Key]*kerr.Error{
		kmsg.InitProducerID: kerr.ClusterAuthorizationFailed, kmsg.Metadata: kerr.TopicAuthorizationFailed, kmsg.Produce: kerr.TopicAuthorizationFailed,
	} {
		topic := kafkatest.NewFake(t, 1)
		p := pubOpen(t, topic, kafka.PublisherConfig{})
		fault := topic.Fake.Fault(kfake.Fault{Keys: []kmsg.Key{key}, Err: denial, Count: -1})
		err := p.Publish(topic.Name, pubMessages("1")...)
		require.ErrorIs(t, err, denial, key.Name())
		require.NotErrorIs(t, err, outboxstore.ErrRejected)

		fault.Remove()
		require.NoError(t, p.Publish(topic.Name, pubMessages("2")...), key.Name())
		pubRequire(t, topic, "2")
	}
}
