//go:build extended

package kafka_test

import (
	"context"
	"fmt"
	"math"
	"runtime"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/testlog"
	"github.com/watermill-inbox/watermill-inbox/router/kafka"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/fixture"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/kafkatest"
)

// withoutInbox returns a service that can only subscribe.
func withoutInbox(t *testing.T, topic *kafkatest.Topic) *service {
	return &service{Topic: topic, t: t, log: testlog.New()}
}

func TestB16_OffsetStaysBelowTheOldestUnackedRecord(t *testing.T) {
	t.Parallel()

	s := withoutInbox(t, kafkatest.New(t, 1))
	s.send("x1", "a1", "a2", "b1")
	subscriber := s.native()
	messages := s.subscribe(subscriber)
	expect(t, messages, "x1").Ack()
	a1 := expect(t, messages, "a1")
	expect(t, messages, "b1").Ack()
	a1.Payload[0] = '?'
	a1.Nack()

	a1 = expect(t, messages, "a1")
	require.Equal(t, "a1", string(a1.Payload))

	s.awaitCommitted(1)
	a1.Ack()
	a2 := expect(t, messages, "a2")
	require.NoError(t, subscriber.Close())
	require.Error(t, a2.Context().Err())
	require.EqualValues(t, 2, s.Committed(t, s.Name))

	_, err := subscriber.Subscribe(t.Context(), s.Name)
	require.ErrorIs(t, err, kafka.ErrClosed)
}

// With this many unacked messages, the subscriber polls for the acks of the later messages.
func TestB16_BatchMessagesSettleInAnyOrder(t *testing.T) {
	t.Parallel()
	t.Run("default InFlight", func(t *testing.T) { settleBatchMessages(t, kafka.SubscriberConfig{}) })
	t.Run("explicit InFlight", func(t *testing.T) { settleBatchMessages(t, kafka.SubscriberConfig{InFlight: 150}) })
}

func settleBatchMessages(t *testing.T, cfg kafka.SubscriberConfig) {
	t.Parallel()

	s := newService(t, kafkatest.New(t, 1))
	var records []*kgo.Record
	for i := range 101 {
		records = append(records, keyed(strconv.Itoa(i)))
		records[i].Key = []byte(strconv.Itoa(min(i, 99)))
	}

	s.Produce(t, records...)
	subscriber := s.subscriber(cfg).WithBatches(100)

	messages := s.subscribe(subscriber)
	var held []*message.Message
	for i := range 100 {
		held = append(held, expect(t, messages, strconv.Itoa(i)))
	}

	held[99].Ack()
	testutil.Receive(t, "the cancellation of the acked message", held[99].Context().Done())
	expect(t, messages, "100").Ack() // it has the same key
	held[98].Nack()

	held[98] = expect(t, messages, "98")
	for _, msg := range held[:90] {
		msg.Ack()
	}

	s.awaitCommitted(90)
	for _, msg := range held[90:] {
		msg.Ack()
	}

	require.NoError(t, subscriber.Close())
	require.EqualValues(t, 101, s.Committed(t, s.Name))
}

func TestB16_RevocationCancelsAHandlerThatDoesNotFinish(t *testing.T) {
	t.Parallel()

	s := withoutInbox(t, kafkatest.New(t, 1))
	s.send("a1", "a2")
	cfg := kafka.SubscriberConfig{Options: []kgo.Opt{kgo.RebalanceTimeout(4 * time.Second)}}
	first := s.subscribe(s.subscriber(cfg))
	hung := expect(t, first, "a1")
	second := s.subscriber(cfg)
	s.subscribe(second)
	testutil.Receive(t, "the cancellation of the hung message", hung.Context().Done())
	s.await("three assignments", func() bool { return s.log.Count("info", "kafka_partitions_assigned") >= 3 })
	require.NoError(t, second.Close())

	s.send("b1")
	expect(t, first, "b1").Ack() // a1 waits for its earlier delivery
	hung.Nack()

	msg := testutil.Receive(t, "a redelivery", first)
	for ; msg.UUID == "b1"; msg = testutil.Receive(t, "the redelivery of a1", first) { // the second member's departure can repeat it
		msg.Ack()
	}

	require.Equal(t, "a1", msg.UUID)
	msg.Ack()
}

func TestB16_OnlyCommittedRecordsAreRead(t *testing.T) {
	t.Parallel()

	s := withoutInbox(t, kafkatest.New(t, 1))
	producer, err := kgo.NewClient(kgo.SeedBrokers(s.Brokers...), kgo.DefaultProduceTopic(s.Name), kgo.TransactionalID(s.Name))
	require.NoError(t, err)
	defer producer.Close()

	for _, id := range []string{"aborted", "committed"} {
		require.NoError(t, producer.BeginTransaction())
		require.NoError(t, producer.ProduceSync(t.Context(), keyed(id)).FirstErr())
		require.NoError(t, producer.EndTransaction(t.Context(), id == "committed"))
	}

	expect(t, s.subscribe(s.native()), "committed").Ack()
	s.awaitCommitted(4) // includes the transaction markers
}

// commit sets the offset of partition 0 while the group has no members.
func (s *service) commit(offset int64) {
	request := kmsg.NewPtrOffsetCommitRequest()
	request.Group = s.Name
	request.Topics = []kmsg.OffsetCommitRequestTopic{{Topic: s.Name, Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: offset, LeaderEpoch: -1}}}}
	response, err := request.RequestWith(s.t.Context(), s.Client)
	require.NoError(s.t, err)
	require.Zero(s.t, response.Topics[0].Partitions[0].ErrorCode)
}

func TestB16_OffsetOutOfRangeIsReported(t *testing.T) {
	t.Parallel()

	for _, committed := range []int64{1, 100} {
		s := withoutInbox(t, kafkatest.NewFake(t, 1))
		s.send("a1", "a2", "a3")
		s.commit(committed)
		require.NoError(t, s.Fake.DeleteRecords(s.Name, 0, 2))

		expect(t, s.subscribe(s.native()), "a3").Ack()
		require.Equal(t, 1, s.log.Count("error", "kafka_offset_out_of_range"), "%s", s.log)

		s.awaitCommitted(3)
	}
}

func TestB16_RecreatedTopicIsReadFromTheStartWithNewIDs(t *testing.T) {
	t.Parallel()

	s := withoutInbox(t, kafkatest.NewFake(t, 1))
	record := func(value string) *kgo.Record {
		return &kgo.Record{Value: []byte(value), Timestamp: time.Unix(1<<31, 0)}
	}
	s.Produce(t, record("old"))

	// With this version, a commit names its topic instead of the topic's ID.
	messages := s.subscribe(s.subscriber(kafka.SubscriberConfig{Options: []kgo.Opt{kgo.MaxVersions(kversion.V3_9_0())}}))
	old := testutil.Receive(t, "the old topic's message", messages)
	committing := make(chan struct{})

	recreated := make(chan struct{})
	noteCommit := sync.OnceFunc(func() { close(committing) }) // a control stays active while it sleeps
	s.Fake.ControlKey(kmsg.OffsetCommit.Int16(), func(kmsg.Request) (kmsg.Response, error, bool) {
		s.Fake.DropControl()
		noteCommit()
		s.Fake.SleepControl(func() { <-recreated })
		return nil, nil, false
	})

	old.Ack()
	testutil.Receive(t, "the commit request", committing)
	s.Delete(t)
	s.Create(t)
	close(recreated) // the new topic gets the old topic's offset
	s.Produce(t, record("new"), record("newer"))

	msg := testutil.Receive(t, "the new topic's message", messages)
	require.Equal(t, "new", string(msg.Payload))
	require.Contains(t, msg.UUID, s.Name+"/0/0/")
	require.NotEqual(t, old.UUID, msg.UUID)
	require.True(t, s.log.Has("error", "kafka_topic_deleted"), "%s", s.log)

	msg.Ack()
}

func TestB16_PingFollowsTheGroupAndTheBroker(t *testing.T) {
	t.Parallel()

	s := withoutInbox(t, kafkatest.NewFake(t, 1))
	var allowed atomic.Bool
	s.Fake.ControlKey(kmsg.JoinGroup.Int16(), func(request kmsg.Request) (kmsg.Response, error, bool) {
		s.Fake.KeepControl()
		response := request.ResponseKind().(*kmsg.JoinGroupResponse)
		response.ErrorCode = kerr.GroupAuthorizationFailed.Code
		return response, nil, !allowed.Load()
	})

	subscriber := s.subscriber(kafka.SubscriberConfig{Options: []kgo.Opt{kgo.RequestRetries(0)}})
	require.NoError(t, subscriber.Ping(t.Context()))
	s.subscribe(subscriber)
	s.await("the logged authorization failure", func() bool {
		return s.log.Has("error", "kafka_consume_failed", "GROUP_AUTHORIZATION_FAILED")
	})
	require.ErrorIs(t, subscriber.Ping(t.Context()), kerr.GroupAuthorizationFailed)

	allowed.Store(true)
	s.awaitReady(subscriber)
	s.Fake.Close()

	s.await("a failed ping", func() bool {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		return subscriber.Ping(ctx) != nil
	})
}

func TestSubscriberPassesOptionsToFranzGo(t *testing.T) {
	t.Parallel()

	cluster, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.SeedTopics(1, "t"), kfake.EnableSASL(), kfake.Superuser("PLAIN", "user", "right"))
	require.NoError(t, err)
	t.Cleanup(cluster.Close)

	s := withoutInbox(t, &kafkatest.Topic{Name: "t", Brokers: cluster.ListenAddrs()})
	subscribe := func(password string) error {
		options := []kgo.Opt{kgo.SASL(plain.Auth{User: "user", Pass: password}.AsMechanism())}
		_, err := s.subscriber(kafka.SubscriberConfig{Options: options}).Subscribe(t.Context(), s.Name)
		return err
	}

	require.ErrorContains(t, subscribe("wrong"), "SASL")
	require.NoError(t, subscribe("right"))
}

// The test is not parallel, because it measures the heap.
func TestB16_MemoryDoesNotGrowWithTheBacklog(t *testing.T) {
	small := fixture.Size(5_000, 50_000)
	for name, keys := range map[string]int{"every record waits for the hung record": 1, "other keys pass the hung record": 1000} {
		t.Run(name, func(t *testing.T) {
			few := heapBehindHungRecord(t, small, keys)
			many := heapBehindHungRecord(t, 10*small, keys)
			t.Logf("peak heap: %.1f MiB with %d records, %.1f MiB with ten times as many", few, small, many)
			require.Less(t, many, few+12, "the larger backlog has at least 24 MiB")
		})
	}
}

// heapBehindHungRecord returns the largest growth of the live heap in MiB, while all records but the
// first are acked. It ends when a second partition has shown that the subscriber is not blocked.
func heapBehindHungRecord(t *testing.T, backlog, keys int) (peak float64) {
	s := withoutInbox(t, kafkatest.New(t, 2))
	producer, err := kgo.NewClient(kgo.SeedBrokers(s.Brokers...), kgo.DefaultProduceTopic(s.Name),
		kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerBatchCompression(kgo.NoCompression()))
	require.NoError(t, err)

	records := make([]*kgo.Record, backlog)
	value := make([]byte, 500)
	for i := range records {
		records[i] = &kgo.Record{Key: fmt.Append(nil, i%keys), Value: value}
	}

	require.NoError(t, producer.ProduceSync(t.Context(), records...).FirstErr())
	producer.Close()
	before := heap()
	subscriber := s.native()
	messages := s.subscribe(subscriber)
	hung := testutil.Receive(t, "the first delivery", messages)

	for i := range backlog - backlog/keys {
		testutil.Receive(t, "a delivery of the backlog", messages).Ack()
		if i%(backlog/5) == 0 {
			peak = max(peak, heap()-before)
		}
	}

	for range 30 { // each round needs a fetch, which must not bring more of the backlog
		other := keyed("other")
		other.Partition = 1
		s.Produce(t, other)
		expect(t, messages, "other").Ack()
	}

	peak = max(peak, heap()-before)
	hung.Nack()
	require.NoError(t, subscriber.Close())
	require.EqualValues(t, 30, s.Committed(t, s.Name))

	return peak
}

// The test is not parallel, because it measures the heap.
func TestB16_CompressedBacklogIsNotBufferedWhole(t *testing.T) {
	const backlog, size = 300, 500_000
	s := withoutInbox(t, kafkatest.New(t, 1))
	producer, err := kgo.NewClient(kgo.SeedBrokers(s.Brokers...), kgo.DefaultProduceTopic(s.Name), kgo.ProducerBatchCompression(kgo.Lz4Compression()))
	require.NoError(t, err)

	for i, value := 0, make([]byte, size); i < backlog; i++ {
		record := keyed(fmt.Sprint("a", i))
		record.Value = value
		require.NoError(t, producer.ProduceSync(t.Context(), record).FirstErr())
	}

	producer.Close()
	before := heap()
	messages := s.subscribe(s.native())
	first := expect(t, messages, "a0")
	require.Less(t, heap()-before, 110.0, "the backlog has 143 MiB")

	first.Ack()
	for i := 1; i < backlog; i++ {
		expect(t, messages, fmt.Sprint("a", i)).Ack()
	}

	require.False(t, s.log.Has("error"), "%s", s.log)
}

func TestStaticMemberConsumesSeveralTopics(t *testing.T) {
	t.Parallel()

	s := withoutInbox(t, kafkatest.NewFake(t, 1, kfake.SeedTopics(1, "other")))
	subscriber := s.subscriber(kafka.SubscriberConfig{Options: []kgo.Opt{kgo.InstanceID("replica-1")}})
	s.subscribe(subscriber)
	_, err := subscriber.Subscribe(t.Context(), "other")
	require.NoError(t, err)

	s.await("two group members", func() bool {
		group := s.Fake.GroupInfo(s.Name)
		return group != nil && len(group.Members) == 2
	})
}

// heap returns the live heap in MiB.
func heap() float64 {
	var stats runtime.MemStats
	live := math.Inf(1)
	for range 5 { // a collection keeps pooled buffers, and the garbage of a concurrent fetch
		runtime.GC()
		runtime.ReadMemStats(&stats)
		live = min(live, float64(stats.HeapAlloc)/(1<<20))
	}
	return live
}
