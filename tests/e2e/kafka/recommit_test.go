//go:build extended

package kafka_test

import (
	"fmt"
	"slices"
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

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/router/kafka"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/fixture"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/kafkatest"
)

// partitionCommit is one partition of an OffsetCommit request.
type partitionCommit struct {
	partition   int32
	offset      int64
	leaderEpoch int32
	metadata    string
}

// observedService is a service on kfake that records the commits of its group's members.
type observedService struct {
	*service

	commitsMu sync.Mutex
	commits   []partitionCommit
}

func newObservedService(t *testing.T, partitions int32) *observedService {
	fastHeartbeats := kfake.BrokerConfigs(map[string]string{"group.consumer.heartbeat.interval.ms": "100"})
	s := &observedService{service: newService(t, kafkatest.NewFake(t, partitions, fastHeartbeats))}
	s.Fake.ControlKey(kmsg.OffsetCommit.Int16(), func(request kmsg.Request) (kmsg.Response, error, bool) {
		s.recordCommit(request.(*kmsg.OffsetCommitRequest))
		return nil, nil, false
	})
	return s
}

func (s *observedService) recordCommit(request *kmsg.OffsetCommitRequest) {
	if request.MemberID == "" {
		return
	}

	s.commitsMu.Lock()
	defer s.commitsMu.Unlock()
	for _, p := range request.Topics[0].Partitions {
		commit := partitionCommit{partition: p.Partition, offset: p.Offset, leaderEpoch: p.LeaderEpoch, metadata: *p.Metadata}
		s.commits = append(s.commits, commit)
	}
}

// awaitCommits waits for at least n commits of the partition, and returns all of its commits.
func (s *observedService) awaitCommits(partition int32, n int) (commits []partitionCommit) {
	s.t.Helper()
	testutil.EventuallyNoError(s.t, fmt.Sprintf("%d commits of partition %d", n, partition), func() error {
		commits = s.commitsOf(partition)
		if len(commits) < n {
			return fmt.Errorf("got %+v", commits)
		}
		return nil
	}, testutil.Showing(s.log.String))
	return commits
}

func (s *observedService) commitsOf(partition int32) []partitionCommit {
	s.commitsMu.Lock()
	defer s.commitsMu.Unlock()
	return slices.DeleteFunc(slices.Clone(s.commits), func(c partitionCommit) bool { return c.partition != partition })
}

// seed fills a partition up to the commit's offset, and stores the commit as another client would.
func (s *observedService) seed(commit partitionCommit) {
	for range commit.offset {
		s.Produce(s.t, &kgo.Record{Partition: commit.partition})
	}

	request := kmsg.NewPtrOffsetCommitRequest()
	request.Group = s.Name

	request.Topics = []kmsg.OffsetCommitRequestTopic{{
		Topic: s.Name,
		Partitions: []kmsg.OffsetCommitRequestTopicPartition{
			{Partition: commit.partition, Offset: commit.offset, LeaderEpoch: commit.leaderEpoch, Metadata: &commit.metadata},
		},
	}}

	response, err := request.RequestWith(s.t.Context(), s.Client)
	require.NoError(s.t, err)
	require.Zero(s.t, response.Topics[0].Partitions[0].ErrorCode)
}

func (s *observedService) kip848Subscriber(options ...kgo.Opt) *kafka.Subscriber {
	return s.subscriber(kafka.SubscriberConfig{Options: append(options, kgo.ServerSideBalancer())})
}

// awaitRecommitInterval returns after an unrelated member has recommitted twice.
// Any older member has then had the time for a recommit.
func awaitRecommitInterval(t *testing.T) {
	clock := newObservedService(t, 1)
	clock.seed(partitionCommit{offset: 1})
	clock.subscribe(clock.kip848Subscriber())
	clock.awaitCommits(0, 2)
}

func TestB16_RecommitRepeatsTheCommitsOfAnotherClient(t *testing.T) {
	t.Parallel()
	s := newObservedService(t, 3)
	withEpoch := partitionCommit{partition: 0, offset: 2, leaderEpoch: 0, metadata: "another client"}
	withoutEpoch := partitionCommit{partition: 1, offset: 3, leaderEpoch: -1, metadata: ""}
	s.seed(withEpoch)
	s.seed(withoutEpoch)

	s.subscribe(s.kip848Subscriber())

	require.Equal(t, []partitionCommit{withEpoch, withEpoch}, s.awaitCommits(0, 2)[:2])
	require.Equal(t, []partitionCommit{withoutEpoch, withoutEpoch}, s.awaitCommits(1, 2)[:2])
	require.Empty(t, s.commitsOf(2), "the partition without a committed offset")
}

func TestB16_RecommitRepeatsTheMembersLatestCommit(t *testing.T) {
	t.Parallel()
	s := newObservedService(t, 1)
	s.seed(partitionCommit{offset: 1, metadata: "another client"})
	messages := s.subscribe(s.kip848Subscriber())

	s.send("a1", "a2")
	expect(t, messages, "a1").Ack()
	expect(t, messages, "a2") // remains unacked
	s.awaitCommitted(2)
	commits := s.commitsOf(0)
	latest := commits[len(commits)-1]

	require.Contains(t, latest.metadata, "cluster ")
	require.Equal(t, latest, s.awaitCommits(0, len(commits)+1)[len(commits)])
}

func TestB16_RecommitFollowsAnOutOfRangeReset(t *testing.T) {
	t.Parallel()
	s := newObservedService(t, 1)
	s.send("a1", "a2", "a3")
	s.commit(100)
	require.NoError(t, s.Fake.DeleteRecords(s.Name, 0, 2))

	expect(t, s.subscribe(s.kip848Subscriber()), "a3") // remains unacked
	s.awaitCommitted(2)
	seen := len(s.commitsOf(0))

	require.EqualValues(t, 2, s.awaitCommits(0, seen+1)[seen].offset)
}

func TestB16_RecommitContinuesDuringAPause(t *testing.T) {
	t.Parallel()
	s := newObservedService(t, 1)
	stored := partitionCommit{offset: 1, metadata: "another client"}
	s.seed(stored)
	s.send("a1")
	_, err := s.store.Pause(t.Context(), inbox.Pause{Name: "c"})
	require.NoError(t, err)

	s.run(s.kip848Subscriber(), func(*message.Message) error {
		t.Error("the handler ran during the pause")
		return nil
	})

	require.Equal(t, []partitionCommit{stored, stored}, s.awaitCommits(0, 2)[:2])
}

func TestB16_RecommitSkipsALostPartition(t *testing.T) {
	t.Parallel()
	s := newObservedService(t, 1)
	s.seed(partitionCommit{offset: 1})
	s.send("a1")
	unacked := expect(t, s.subscribe(s.kip848Subscriber()), "a1")
	s.awaitCommits(0, 1)

	s.Fake.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.ConsumerGroupHeartbeat}, TopLevel: true, Err: kerr.FencedMemberEpoch, Count: -1})
	testutil.Receive(t, "the cancellation of the unacked message", unacked.Context().Done())
	beforeLoss := s.commitsOf(0)
	awaitRecommitInterval(t)

	require.Equal(t, beforeLoss, s.commitsOf(0))
}

// offsetFetchHook is called when the client has sent an OffsetFetch request.
type offsetFetchHook func()

func (sent offsetFetchHook) OnBrokerWrite(_ kgo.BrokerMetadata, key int16, _ int, _, _ time.Duration, _ error) {
	if key == kmsg.OffsetFetch.Int16() {
		sent()
	}
}

func TestB16_RecommitSkipsAPartitionThatIsLostMeanwhile(t *testing.T) {
	t.Parallel()
	s := newObservedService(t, 1)
	s.seed(partitionCommit{offset: 1})
	s.send("a1")

	var fetches atomic.Int64
	countFetches := kgo.WithHooks(offsetFetchHook(func() { fetches.Add(1) }))
	unacked := expect(t, s.subscribe(s.kip848Subscriber(countFetches, kgo.RequestTimeoutOverhead(fixture.Timeout))), "a1")
	beforeLoss := s.awaitCommits(0, 1)
	earlierFetches := fetches.Load()

	// The next recommit starts with an OffsetFetch. The broker fences the member before it answers that request.
	fetchSent := make(chan struct{})
	s.Fake.ControlKey(kmsg.ConsumerGroupHeartbeat.Int16(), func(request kmsg.Request) (kmsg.Response, error, bool) {
		s.Fake.KeepControl()
		s.Fake.SleepControl(func() {
			select {
			case <-fetchSent:
			case <-t.Context().Done():
			}
		})
		response := request.ResponseKind().(*kmsg.ConsumerGroupHeartbeatResponse)
		response.ErrorCode = kerr.FencedMemberEpoch.Code
		return response, nil, true
	})
	s.Fake.ControlKey(kmsg.OffsetFetch.Int16(), func(kmsg.Request) (kmsg.Response, error, bool) {
		s.Fake.SleepControl(func() { <-unacked.Context().Done() })
		return nil, nil, false
	})
	s.await("the OffsetFetch of the next recommit", func() bool { return fetches.Load() > earlierFetches })
	close(fetchSent)
	testutil.Receive(t, "the cancellation of the unacked message", unacked.Context().Done())
	awaitRecommitInterval(t)

	require.Equal(t, beforeLoss, s.commitsOf(0))
}

func TestB16_RecommitDoesNotRestoreADeletedOffset(t *testing.T) {
	t.Parallel()

	s := newObservedService(t, 1)
	s.seed(partitionCommit{offset: 1, metadata: "another client"})
	s.subscribe(s.kip848Subscriber())
	s.awaitCommits(0, 1)

	// Kafka gives this answer after the topic was recreated, which the member may not have noticed yet.
	s.Fake.ControlKey(kmsg.OffsetFetch.Int16(), func(r kmsg.Request) (kmsg.Response, error, bool) {
		s.Fake.KeepControl()
		request := r.(*kmsg.OffsetFetchRequest)
		response := request.ResponseKind().(*kmsg.OffsetFetchResponse)
		response.Groups = []kmsg.OffsetFetchResponseGroup{{
			Group: s.Name,
			Topics: []kmsg.OffsetFetchResponseGroupTopic{{
				Topic:      s.Name,
				TopicID:    request.Groups[0].Topics[0].TopicID,
				Partitions: []kmsg.OffsetFetchResponseGroupTopicPartition{{Offset: -1, LeaderEpoch: -1}},
			}},
		}}

		return response, nil, true
	})

	beforeDeletion := s.commitsOf(0)
	awaitRecommitInterval(t)

	require.Equal(t, beforeDeletion, s.commitsOf(0))
	require.False(t, s.log.Has("error"), "%s", s.log)
}

func TestB16_FailedRecommitIsRetried(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		err     *kerr.Error
		wantLog bool
	}{
		"a missing permission is logged": {err: kerr.GroupAuthorizationFailed, wantLog: true},
		"a rebalance is not logged":      {err: kerr.StaleMemberEpoch, wantLog: false},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newObservedService(t, 1)
			s.seed(partitionCommit{offset: 1})
			s.Fake.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.OffsetCommit}, Err: c.err, Count: -1})
			subscriber := s.kip848Subscriber()

			s.subscribe(subscriber)
			s.awaitCommits(0, 2)

			require.Equal(t, c.wantLog, s.log.Has("error", "kafka_commit_failed"), "%s", s.log)
			require.NoError(t, subscriber.Ping(t.Context()))
		})
	}
}

func TestB16_ClassicGroupDoesNotRecommit(t *testing.T) {
	t.Parallel()
	s := newObservedService(t, 1)
	s.seed(partitionCommit{offset: 1})
	subscriber := s.subscriber(kafka.SubscriberConfig{})

	s.subscribe(subscriber)
	s.awaitReady(subscriber)
	awaitRecommitInterval(t)

	require.Empty(t, s.commitsOf(0))
}
