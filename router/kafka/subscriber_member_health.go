package kafka

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"time"
)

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
