package kafka

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/watermill-inbox/watermill-inbox/internal/logline"
	"github.com/watermill-inbox/watermill-inbox/internal/pauses"
	"github.com/watermill-inbox/watermill-inbox/internal/timeutil"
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
	committing sync.Mutex // held from reading the positions to the broker's response

	mu       sync.Mutex
	assigned map[int32]*assignment
	topicID  topicID
	groupErr error
	logged   map[string]time.Time // see isNew
}

// assignment is an assigned partition. The member's mutex guards its own fields.
type assignment struct {
	*partition
	committed int64
	metadata  string // of the commit from which fetching has started
	oldest    int64  // the partition's first offset; read only while the position is unknown
	end       int64  // -1 if unknown
	backlog   int64  // the end at the first fetch; earlier records may have been delivered before
	err       error  // why fetching fails
}

// topicID is zero before Kafka 3.1.
type topicID [16]byte

// commitMetadata names the topic in a commit. Most brokers store commits by the topic's name, so
// they would apply a late commit for a deleted topic to its successor.
func (m *member) commitMetadata() string {
	if m.topicID == (topicID{}) {
		return ""
	}
	return fmt.Sprintf("%s%x", m.metadataPrefix(), m.topicID[:])
}

func (m *member) metadataPrefix() string { return "cluster " + m.cluster + " topic " }

// isStale reports whether a commit belongs to a deleted topic. A commit from another cluster is
// valid, because a mirroring tool has translated it. The caller holds the mutex.
func (m *member) isStale(metadata string) bool {
	return m.topicID != topicID{} && strings.HasPrefix(metadata, m.metadataPrefix()) && metadata != m.commitMetadata()
}

// join gives the subscription a new member.
func (q *subscription) join() error {
	ctx, abort := context.WithCancel(context.Background())
	m := &member{subscription: q, abort: abort, created: make(chan struct{}), assigned: map[int32]*assignment{}, logged: map[string]time.Time{}}
	m.decompressor.inner = q.options.decompressor
	options := append([]kgo.Opt{kgo.WithDecompressor(&m.decompressor)}, q.cfg.clientOptions()...)
	if q.options.instanceID != "" {
		options = append(options, kgo.InstanceID(q.options.instanceID+"."+q.topic))
	}
	client, err := kgo.NewClient(append(options,
		kgo.WithContext(ctx), kgo.ConsumerGroup(q.cfg.ConsumerGroup), kgo.ConsumeTopics(q.topic),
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
	m.client, m.step = client, min(maxStep, client.OptValue(kgo.RebalanceTimeout).(time.Duration)/4)
	close(m.created)
	q.member.Store(m)
	return nil
}

// run consumes until the subscription ends or the topic is deleted, and then leaves the group.
func (m *member) run() {
	ctx, cancel := context.WithCancel(m.ctx)
	var background sync.WaitGroup
	background.Go(func() {
		for timeutil.Sleep(ctx, commitInterval) {
			m.commit(ctx)
		}
	})
	background.Go(func() {
		for wait := commitInterval; timeutil.Sleep(ctx, wait); wait = monitorInterval {
			m.monitor(ctx)
		}
	})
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

// The group

func (m *member) onAssigned(_ context.Context, client *kgo.Client, added map[string][]int32) {
	logAssigned.Log(m.logger, m.fields().Add(watermill.LogFields{"partitions": fmt.Sprint(added[m.topic])}))
	m.mu.Lock()
	defer m.mu.Unlock()
	m.groupErr = nil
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
				if a.committed = p.Offset; p.Metadata != nil {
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
	if awaitIdle(context.Background(), released, m.step/5); commit {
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

// commit commits the positions that have changed.
func (m *member) commit(ctx context.Context) {
	m.committing.Lock()
	defer m.committing.Unlock()
	positions := map[int32]kgo.EpochOffset{}
	m.mu.Lock()
	for number, a := range m.assigned {
		if position := m.scheduler.position(a.partition); position.Offset >= 0 && position.Offset != a.committed {
			positions[number] = position
		}
	}
	metadata := m.commitMetadata()
	m.mu.Unlock()
	if len(positions) == 0 {
		return
	}
	limited, cancel := context.WithTimeout(ctx, m.step)
	defer cancel()
	accepted, err := commitOffsets(limited, m.client, m.topic, positions, metadata)
	m.mu.Lock()
	for _, number := range accepted {
		m.assigned[number].committed = positions[number].Offset
	}
	m.mu.Unlock()
	if err != nil && ctx.Err() == nil && m.isNew(logCommitFailed.Event, err) {
		logCommitFailed.Log(m.logger, err, m.fields())
	}
}

// Fetching

// fetch passes records to the scheduler until the subscription ends or the topic is deleted.
func (m *member) fetch() {
	for m.ctx.Err() == nil {
		switch {
		case m.suspension.Active():
			m.client.PauseFetchTopics(m.topic)
			for m.ctx.Err() == nil && m.suspension.Active() {
				timeutil.Sleep(m.ctx, pauses.Tick)
			}
			m.client.ResumeFetchTopics(m.topic)
		case !m.scheduler.needsRecords():
			timeutil.Sleep(m.ctx, pauses.Tick, m.scheduler.drained)
		case !m.poll():
			return
		}
	}
}

// fetched holds the polled records of one partition.
type fetched struct {
	*assignment
	records []*kgo.Record
}

func (m *member) poll() (exists bool) {
	ctx, cancel := context.WithTimeout(m.ctx, pauses.Tick) // to notice a pause
	defer cancel()
	var batches []fetched
	for _, fetch := range m.client.PollRecords(ctx, pollRecords) {
		for _, topic := range fetch.Topics {
			for _, p := range topic.Partitions {
				if errors.Is(p.Err, kerr.UnknownTopicID) && m.isDeleted(cmp.Or(m.topicID, topic.TopicID)) {
					m.client.AllowRebalance()
					logTopicDeleted.Log(logline.OrDefault(m.logger), p.Err, m.fields())
					return false
				}
				if topic.Topic != m.topic || errors.Is(p.Err, errBufferFull) { // timeouts and errors of the group have no topic
					continue
				}
				if a := m.receive(topic.TopicID, &p); a != nil && len(p.Records) > 0 {
					batches = append(batches, fetched{a, p.Records})
				}
			}
		}
	}
	m.client.AllowRebalance() // before the application's code runs
	taken := 0
	for _, batch := range batches {
		taken += m.schedule(batch)
	}
	m.decompressor.notePoll(taken, int(m.client.BufferedFetchBytes()))
	if size, ok := m.decompressor.fetchBytes(m.options.fetchBytes); ok {
		m.client.UpdateFetchMaxBytes(size, min(1+size/4, m.options.partitionBytes)) // as by default, four partitions fit
	}
	return true
}

// isDeleted confirms a deletion. A broker also denies a topic's ID until it has learned of the topic.
func (m *member) isDeleted(id topicID) bool {
	ctx, cancel := context.WithTimeout(m.ctx, m.step)
	defer cancel()
	current, err := findTopic(ctx, m.client, m.topic)
	return errors.Is(err, kerr.UnknownTopicOrPartition) || err == nil && current != id
}

// receive notes the state of a polled partition. It returns nil if the records must be ignored.
func (m *member) receive(id topicID, p *kgo.FetchPartition) *assignment {
	var truncated *kgo.ErrDataLoss
	err := p.Err
	m.mu.Lock()
	m.topicID = cmp.Or(m.topicID, id)
	a := m.assigned[p.Partition]
	if a != nil && len(p.Records) > 0 {
		a.end, a.backlog = p.LastStableOffset, cmp.Or(a.backlog, p.HighWatermark)
		if m.isStale(a.metadata) {
			err, p.Records = kerr.OffsetOutOfRange, nil
		}
	}
	m.mu.Unlock()
	switch {
	case a == nil && errors.As(err, &truncated):
		logOutOfRange.Log(logline.OrDefault(m.logger), err, m.fields().Add(watermill.LogFields{"partition": p.Partition}))
		return nil
	case a == nil:
		return nil // monitor reports the errors of the whole topic
	case errors.As(err, &truncated):
		// The error can stem from an earlier assignment, so it must not move the position forward.
		m.seek(p.Partition, a, min(truncated.ResetTo, max(m.scheduler.position(a.partition).Offset, 0)), err)
		err = nil
	case errors.Is(err, kerr.OffsetOutOfRange):
		err = m.seekOldest(p.Partition, a)
	}
	if err != nil {
		err = fmt.Errorf("partition %d: %w", p.Partition, err)
		m.logFailure(err)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	a.err = err
	return a
}

func (m *member) seekOldest(number int32, a *assignment) error {
	ctx, cancel := context.WithTimeout(m.ctx, m.step)
	defer cancel()
	oldest, err := listOffsets(ctx, m.client, m.topic, []int32{number}, oldestOffset)
	if err != nil {
		return fmt.Errorf("%w; find the oldest offset: %w", kerr.OffsetOutOfRange, err)
	}
	m.seek(number, a, oldest[number], kerr.OffsetOutOfRange)
	return nil
}

// seek reports that the broker lacks records, and continues at offset.
func (m *member) seek(number int32, a *assignment, offset int64, cause error) {
	logOutOfRange.Log(logline.OrDefault(m.logger), cause, m.fields().Add(watermill.LogFields{
		"partition": number, "offset": m.scheduler.position(a.partition).Offset, "resume_offset": offset,
	}))
	to := kgo.EpochOffset{Epoch: -1, Offset: offset}
	m.scheduler.seek(a.partition, to)
	m.client.SetOffsets(map[string]map[int32]kgo.EpochOffset{m.topic: {number: to}})
	m.mu.Lock()
	defer m.mu.Unlock()
	a.metadata, a.committed, a.backlog = "", -1, 0
}

// schedule decodes the records for the scheduler, and returns their size.
func (m *member) schedule(batch fetched) (size int) {
	now := time.Now()
	records := make([]*record, 0, len(batch.records))
	for _, f := range batch.records {
		if batch.ctx.Err() != nil { // the unmarshaler can be slow
			return size
		}
		if !f.Attrs.IsControl() {
			r := m.decode(f)
			r.position, r.mayRepeat = kgo.EpochOffset{Epoch: f.LeaderEpoch, Offset: f.Offset}, f.Offset < batch.backlog
			r.arrived, size = now, size+r.size
			records = append(records, r)
		}
	}
	last := batch.records[len(batch.records)-1]
	m.scheduler.add(batch.partition, records, kgo.EpochOffset{Epoch: last.LeaderEpoch, Offset: last.Offset + 1})
	return size
}

// Health

// monitor logs an outage, which franz-go retries silently. It also reads the ends of the partitions,
// which fetches do not show during a pause.
func (m *member) monitor(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, maxStep)
	defer cancel()
	if _, err := findTopic(ctx, m.client, m.topic); err != nil {
		m.logFailure(err)
		return
	}
	assigned := m.assignments()
	ends, err := listOffsets(ctx, m.client, m.topic, slices.Collect(maps.Keys(assigned)), endOffset)
	if err != nil {
		m.logFailure(err)
	}
	unread := slices.DeleteFunc(slices.Collect(maps.Keys(ends)), func(number int32) bool { return m.scheduler.position(assigned[number].partition).Offset >= 0 })
	oldest, _ := listOffsets(ctx, m.client, m.topic, unread, oldestOffset) // a failure only overstates the lag
	m.mu.Lock()
	defer m.mu.Unlock()
	for number, end := range ends {
		a := assigned[number]
		if a.end, a.oldest = end, oldest[number]; m.lagOf(a) == 0 {
			a.err = nil // an empty fetch does not show that the partition has recovered
		}
	}
}

func (m *member) lag() map[int32]int64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	lags := map[int32]int64{}
	for number, a := range m.assigned {
		if a.end >= 0 {
			lags[number] = m.lagOf(a)
		}
	}
	return lags
}

func (m *member) lagOf(a *assignment) int64 {
	return max(a.end-max(m.scheduler.position(a.partition).Offset, a.oldest), 0)
}

func (m *member) ping(ctx context.Context) error {
	m.mu.Lock()
	err := m.groupErr
	for _, a := range m.assigned {
		err = cmp.Or(err, a.err)
	}
	m.mu.Unlock()
	if err != nil {
		return err
	}
	_, err = findTopic(ctx, m.client, m.topic)
	return err
}

func (m *member) logFailure(err error) {
	if m.ctx.Err() == nil && !errors.Is(err, context.Canceled) && m.isNew(logConsumeFailed.Event, err) {
		logConsumeFailed.Log(m.logger, err, m.fields())
	}
}

// isNew reports whether the event has not been logged with this error within the last minute.
func (m *member) isNew(event string, err error) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	maps.DeleteFunc(m.logged, func(_ string, at time.Time) bool { return time.Since(at) > time.Minute })
	_, known := m.logged[event+err.Error()]
	if !known {
		m.logged[event+err.Error()] = time.Now()
	}
	return !known
}
