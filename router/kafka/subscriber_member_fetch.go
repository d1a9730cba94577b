package kafka

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/watermill-inbox/watermill-inbox/internal/modapi"
)

// fetch passes records to the scheduler until the subscription ends or the topic is deleted.
func (m *member) fetch() {
	for m.ctx.Err() == nil && !m.deleted.Load() {
		switch {
		case m.suspension.Active():
			m.client.PauseFetchTopics(m.topic)
			for m.ctx.Err() == nil && m.suspension.Active() {
				sleep(m.ctx, modapi.SuspensionTick)
			}
			m.client.ResumeFetchTopics(m.topic)
		case !m.scheduler.needsRecords():
			sleepOrWake(m.ctx, modapi.SuspensionTick, m.scheduler.drained)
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
	ctx, cancel := context.WithTimeout(m.ctx, modapi.SuspensionTick) // to notice a pause
	defer cancel()

	var batches []fetched
	for _, fetch := range m.client.PollRecords(ctx, pollRecords) {
		for _, topic := range fetch.Topics {
			for _, p := range topic.Partitions {
				if errors.Is(p.Err, kerr.UnknownTopicID) && m.isDeleted(cmp.Or(m.topicID, topic.TopicID)) {
					m.client.AllowRebalance()
					logTopicDeleted.Log(modapi.LoggerOrDefault(m.logger), p.Err, m.fields())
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
	current, err := m.findTopic(ctx)
	return errors.Is(err, kerr.UnknownTopicOrPartition) || (err == nil && current != id)
}

// receive notes the state of a polled partition. It returns nil if the records must be ignored.
func (m *member) receive(id topicID, p *kgo.FetchPartition) *assignment {
	var truncated *kgo.ErrDataLoss
	err := p.Err

	m.mu.Lock()
	m.topicID = cmp.Or(m.topicID, id)

	a := m.assigned[p.Partition]
	if a != nil && len(p.Records) > 0 {
		a.end = p.HighWatermark
		a.backlog = cmp.Or(a.backlog, p.HighWatermark)

		if m.isForeign(a) {
			m.switched.Store(true)
		}

		if m.isStale(a.metadata) {
			err = kerr.OffsetOutOfRange
			p.Records = nil
		}
	}
	m.mu.Unlock()

	if len(p.Records) > 0 && id == (topicID{}) && !m.withoutTopicIDs.Swap(true) {
		logBrokerTooOld.Log(m.logger, m.fields())
	}

	switch {
	case a == nil && errors.As(err, &truncated):
		logOutOfRange.Log(modapi.LoggerOrDefault(m.logger), err, m.fields().Add(watermill.LogFields{"partition": p.Partition}))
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
	logOutOfRange.Log(modapi.LoggerOrDefault(m.logger), cause, m.fields().Add(watermill.LogFields{
		"partition": number, "offset": m.scheduler.position(a.partition).Offset, "resume_offset": offset,
	}))
	to := kgo.EpochOffset{Epoch: -1, Offset: offset}
	m.scheduler.seek(a.partition, to)
	m.client.SetOffsets(map[string]map[int32]kgo.EpochOffset{m.topic: {number: to}})

	m.mu.Lock()
	defer m.mu.Unlock()

	a.metadata = ""
	a.resumed = false
	a.committed = -1
	a.backlog = 0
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
			r.mayRepeat = f.Offset < batch.backlog
			r.position = kgo.EpochOffset{Epoch: f.LeaderEpoch, Offset: f.Offset}
			r.arrived = now
			size = size + r.size
			records = append(records, r)
		}
	}

	last := batch.records[len(batch.records)-1]
	m.scheduler.add(batch.partition, records, kgo.EpochOffset{Epoch: last.LeaderEpoch, Offset: last.Offset + 1})
	return size
}
