package kafka

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	commitInterval  = time.Second
	monitorInterval = 5 * time.Second
	// maxStep limits a request to the brokers, and each of the four waits of a revocation: for the
	// running handlers, for the canceled handlers, for an earlier commit and for the last commit.
	maxStep = 5 * time.Second
)

// member is a subscription's member of the consumer group. It follows the assignment, fetches records
// for the scheduler and commits their offsets.
type member struct {
	*subscription
	client  *kgo.Client
	abort   context.CancelFunc // fails the client's requests
	created chan struct{}      // closed once client and step are set
	step    time.Duration      // maxStep, or less with a short rebalance timeout

	decompressor decompressor

	releasing  sync.Mutex
	committing sync.Mutex  // held from reading the positions to the broker's response
	deleted    atomic.Bool // see checkTopic
	reseed     sync.Once   // see join

	mu            sync.Mutex
	assigned      map[int32]*assignment
	topicID       topicID // from the first fetch
	listedID      topicID // from the first metadata, which has it since Kafka 2.8
	joined        bool    // the group has sent an assignment, which can be empty
	groupErr      error
	commitErr     error
	failedCommits int                  // in a row
	logged        map[string]time.Time // see isNew
}

// assignment is an assigned partition. The member's mutex guards its own fields.
type assignment struct {
	*partition
	committed int64
	metadata  string // of the commit from which fetching has started
	resumed   bool   // fetching has started from a commit
	oldest    int64  // the partition's first offset; read only while the position is unknown
	end       int64  // -1 if unknown
	backlog   int64  // the end at the first fetch; earlier records may have been delivered before
	err       error  // why fetching fails

	nextRecommit time.Time // see keepOffsets
}

// topicID is zero before Kafka 3.1.
type topicID [16]byte

// join gives the subscription a new member. Its client gets the remaining seeds if no broker answers.
func (q *subscription) join(seeds ...string) error {
	ctx, abort := context.WithCancel(context.Background())
	m := &member{subscription: q, abort: abort, created: make(chan struct{}), assigned: map[int32]*assignment{}, logged: map[string]time.Time{}}
	m.decompressor.inner = q.options.decompressor

	options := append([]kgo.Opt{kgo.WithDecompressor(&m.decompressor)}, q.cfg.clientOptions()...)
	if q.options.instanceID != "" {
		options = append(options, kgo.InstanceID(q.options.instanceID+"."+q.topic))
	}

	client, err := kgo.NewClient(append(options,
		kgo.SeedBrokers(seeds...), kgo.WithContext(ctx), kgo.ConsumerGroup(q.cfg.ConsumerGroup), kgo.ConsumeTopics(q.topic),
		kgo.DisableAutoCommit(), kgo.BlockRebalanceOnPoll(),
		kgo.ConsumeResetOffset(kgo.NoResetOffset()), // franz-go would skip deleted records silently
		kgo.KeepControlRecords(),                    // so that the offset passes a final transaction marker
		kgo.OnPartitionsAssigned(m.onAssigned), kgo.OnOffsetsFetched(m.onOffsetsFetched),
		kgo.OnPartitionsRevoked(m.onRevoked), kgo.OnPartitionsLost(m.onLost), kgo.WithHooks(m),
	)...)
	if err != nil {
		abort()
		return err
	}

	m.step = min(maxStep, client.OptValue(kgo.RebalanceTimeout).(time.Duration)/4)
	m.client = client
	close(m.created)
	q.member.Store(m)

	return nil
}

// run consumes until the subscription ends or the topic is deleted, and then leaves the group.
func (m *member) run() {
	ctx, cancel := context.WithCancel(m.ctx)
	var background sync.WaitGroup
	background.Go(func() {
		for sleep(ctx, commitInterval) {
			m.commit(ctx)
		}
	})

	background.Go(func() {
		_, _ = m.findTopic(ctx) // notes the topic's ID; monitor reports errors
		for wait := commitInterval; sleep(ctx, wait); wait = monitorInterval {
			m.monitor(ctx)
		}
	})

	if m.client.OptValue(kgo.ServerSideBalancer) == true {
		background.Go(func() { m.keepOffsets(ctx) })
	}

	m.fetch()
	cancel()
	defer m.abort()
	defer time.AfterFunc(maxStep, m.abort).Stop() // the brokers may be unavailable

	m.release(slices.Collect(maps.Keys(m.assignments())), 0, true)
	m.client.CloseAllowingRebalance()
	background.Wait()
}

func (m *member) assignments() map[int32]*assignment {
	m.mu.Lock()
	defer m.mu.Unlock()
	return maps.Clone(m.assigned)
}

func (m *member) onAssigned(_ context.Context, client *kgo.Client, added map[string][]int32) {
	logAssigned.Log(m.logger, m.fields().Add(watermill.LogFields{"partitions": fmt.Sprint(added[m.topic])}))
	m.mu.Lock()
	defer m.mu.Unlock()

	m.joined = true
	m.groupErr = nil
	m.topicExisted.Store(true)

	for _, number := range added[m.topic] {
		one := map[string][]int32{m.topic: {number}}
		if m.assigned[number] == nil {
			m.assigned[number] = &assignment{committed: -1, end: -1, partition: newPartition(m.ctx, func(full bool) {
				if full {
					client.PauseFetchPartitions(one)
				} else {
					client.ResumeFetchPartitions(one)
				}
			})}
		}
	}
}

func (m *member) onOffsetsFetched(_ context.Context, _ *kgo.Client, response *kmsg.OffsetFetchResponse) error {
	m.mu.Lock()
	defer m.mu.Unlock()

	for _, topic := range response.Topics {
		for _, p := range topic.Partitions {
			if err := kerr.ErrorForCode(p.ErrorCode); err != nil { // franz-go would ignore the partition until the next rebalance
				return fmt.Errorf("read the offset of partition %d: %w", p.Partition, err)
			}

			if a := m.assigned[p.Partition]; a != nil {
				a.committed = p.Offset
				a.resumed = p.Offset >= 0
				if p.Metadata != nil {
					a.metadata = *p.Metadata
				}
				m.scheduler.seek(a.partition, kgo.EpochOffset{Epoch: -1, Offset: p.Offset})
			}
		}
	}

	return nil
}

func (m *member) onRevoked(_ context.Context, _ *kgo.Client, revoked map[string][]int32) {
	<-m.created
	grace := m.step
	if m.suspension.Active() { // deliveries wait for the end of the pause
		grace = 0
	}
	m.release(revoked[m.topic], grace, true)
}

func (m *member) onLost(context.Context, *kgo.Client, map[string][]int32) {
	<-m.created
	m.release(slices.Collect(maps.Keys(m.assignments())), 0, false)
}

// OnGroupManageError implements [kgo.HookGroupManageError]. Polls also return these errors, but late.
func (m *member) OnGroupManageError(err error) {
	if errors.Is(err, kerr.InconsistentGroupProtocol) {
		err = fmt.Errorf("the other members use other balancers; stop all replicas before you change kgo.Balancers: %w", err)
	}
	err = fmt.Errorf("consumer group %q: %w", m.cfg.ConsumerGroup, err)
	m.mu.Lock()
	m.groupErr = err
	m.mu.Unlock()
	m.logFailure(err)
}

// release stops the partitions, and cancels the deliveries that are still running after grace.
func (m *member) release(numbers []int32, grace time.Duration, commit bool) {
	m.releasing.Lock()
	defer m.releasing.Unlock()

	released := m.assignments()
	maps.DeleteFunc(released, func(number int32, _ *assignment) bool { return !slices.Contains(numbers, number) })

	if len(released) == 0 {
		return
	}

	for _, a := range released {
		m.scheduler.stop(a.partition)
	}

	if grace > 0 && !awaitIdle(m.ctx, released, grace) {
		logRevocationCanceled.Log(m.logger, m.fields())
	}

	for _, a := range released {
		a.cancel()
	}

	awaitIdle(context.Background(), released, m.step/5)
	if commit {
		m.commit(context.Background())
	}

	m.committing.Lock() // a commit in progress must not continue under the next assignment
	defer m.committing.Unlock()

	m.mu.Lock()
	defer m.mu.Unlock()

	for number := range released {
		delete(m.assigned, number)
	}
}

func awaitIdle(ctx context.Context, stopped map[int32]*assignment, timeout time.Duration) bool {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()

	for _, a := range stopped {
		select {
		case <-a.idle:
		case <-ctx.Done():
			return false
		}
	}

	return true
}
