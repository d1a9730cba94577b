package kafka

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"
)

// monitor logs an outage, which franz-go retries silently. It also reads the ends of the partitions,
// which fetches do not show during a pause.
func (m *member) monitor(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, maxStep)
	defer cancel()

	if _, err := m.findTopic(ctx); err != nil {
		m.logFailure(err)
		return
	}

	if m.withoutTopicIDs.Load() {
		m.committing.Lock()
		_ = m.checkTopic(ctx) // the next commit repeats the check, and reports its error
		m.committing.Unlock()
	}

	assigned := m.assignments()
	ends, err := listOffsets(ctx, m.client, m.topic, slices.Collect(maps.Keys(assigned)), highWatermark)
	if err != nil {
		m.logFailure(err)
	}

	unread := slices.DeleteFunc(slices.Collect(maps.Keys(ends)), func(number int32) bool { return m.scheduler.position(assigned[number].partition).Offset >= 0 })
	oldest, _ := listOffsets(ctx, m.client, m.topic, unread, oldestOffset) // a failure only overstates the lag
	var failing []int32

	m.mu.Lock()

	for number, end := range ends {
		a := assigned[number]
		a.end = end
		a.oldest = oldest[number]
		if a.err != nil {
			failing = append(failing, number)
		}
	}
	m.mu.Unlock()

	readable, _ := listOffsets(ctx, m.client, m.topic, failing, stableOffset)
	m.mu.Lock()
	defer m.mu.Unlock()

	for number, end := range readable {
		if a := assigned[number]; m.distance(a, end) == 0 {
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
			lags[number] = m.distance(a, a.end)
		}
	}

	return lags
}

func (m *member) distance(a *assignment, end int64) int64 {
	return max(end-max(m.scheduler.position(a.partition).Offset, a.oldest), 0)
}

var errNotJoined = errors.New("the subscription has not joined its consumer group yet")

// maxFailedCommits lets readiness pass during a rebalance or a quick change of the group's coordinator.
const maxFailedCommits = 5

func (m *member) ping(ctx context.Context) error {
	m.mu.Lock()
	err := m.groupErr
	joined := m.joined

	for _, a := range m.assigned {
		err = cmp.Or(err, a.err)
	}
	if err == nil && m.failedCommits >= maxFailedCommits {
		err = fmt.Errorf("the last %d commits of consumer group %q have failed: %w", m.failedCommits, m.cfg.ConsumerGroup, m.commitErr)
	}
	m.mu.Unlock()

	if err != nil {
		return err
	}

	if _, err = m.findTopic(ctx); err == nil && !joined { // the client does not join while the topic is missing
		return errNotJoined
	}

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
