package inboxstore

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/fingerprint"
)

// Fail behaves like [Store.Fail].
func (m *Memory) Fail(ctx context.Context, f inbox.Failure) (attempts int, err error) {
	return m.fail(ctx, f, optionsOf(ctx))
}

func (m *Memory) fail(ctx context.Context, f inbox.Failure, opts callOptions) (attempts int, err error) {
	key := inbox.Key{Consumer: f.Consumer, MessageID: f.MessageID}
	if err := errors.Join(key.Validate(), m.requireInit()); err != nil {
		return 0, err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	id := identities(key)[0]
	if row := m.rows[id]; row != nil && row.accepted != nil && row.accepted.erased && mayBeErased(ctx, f.Consumer, f.MessageID, opts) {
		return 0, inbox.ErrInFlight // see Store.requireUnerased
	}
	known := m.failures[id]
	if known == nil {
		known = &Failing{Consumer: f.Consumer, MessageID: f.MessageID, FirstFailedAt: time.Now()}
		m.failures[id] = known
	}
	grace := opts.Grace
	if opts.Earliest != nil {
		grace = max(grace, opts.Earliest(known.Attempts))
	}
	if !f.Counted {
		known.Attempts++
	}
	if time.Since(known.FirstFailedAt) < grace {
		known.Attempts--
	}
	known.Attempts = max(1, known.Attempts)
	known.Topic, known.LastError, known.LastFailedAt = f.Topic, inbox.Clean(f.Error, MaxErrorLength), time.Now()
	if mayLeaveBacklog(ctx, f, opts) {
		m.leaveBacklog(id)
	}
	return known.Attempts, nil
}

// Uncount behaves like [Store.Uncount].
func (m *Memory) Uncount(_ context.Context, consumer, messageID string) error {
	if err := m.requireInit(); err != nil {
		return err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	id := identities(inbox.Key{Consumer: consumer, MessageID: messageID})[0]
	if known := m.failures[id]; known != nil {
		if known.Attempts--; known.Attempts == 0 {
			delete(m.failures, id)
		}
	}
	return nil
}

// Forget behaves like [Store.Forget].
func (m *Memory) Forget(_ context.Context, consumer, messageID string) error {
	if err := m.requireInit(); err != nil {
		return err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.failures, identities(inbox.Key{Consumer: consumer, MessageID: messageID})[0])
	return nil
}

// countPostponed behaves like [Store.countPostponed].
func (m *Memory) countPostponed(ctx context.Context, p inbox.Postponed, opts callOptions) (attempts int, err error) {
	if !opts.Uncounted {
		return m.fail(ctx, failureOf(p), opts)
	}
	if err := errors.Join(p.Key.Validate(), m.requireInit()); err != nil {
		return 0, err
	}
	if mayLeaveBacklog(ctx, failureOf(p), opts) {
		m.mu.Lock()
		m.leaveBacklog(identities(p.Key)[0])
		m.mu.Unlock()
	}
	return m.failureCount(ctx, p.Key)
}

func (m *Memory) failureCount(_ context.Context, key inbox.Key) (int, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if known := m.failures[identities(key)[0]]; known != nil {
		return known.Attempts, nil
	}
	return 0, nil
}

// Failing behaves like [Store.Failing].
func (m *Memory) Failing(_ context.Context, filter DeadFilter) (found []Failing, err error) {
	if err := errors.Join(filter.prepare(), m.requireInit()); err != nil {
		return nil, err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	for id, f := range m.failures {
		if row := m.rows[id]; row != nil && row.processed() || !filter.fits(f.Consumer, f.Topic, f.LastError, f.LastFailedAt) {
			continue
		}
		shown := *f
		if f.FirstFailedAt.After(f.LastFailedAt) { // see Memory.extendGrace
			shown.FirstFailedAt = f.LastFailedAt
		}
		found = append(found, shown)
	}
	slices.SortFunc(found, func(x, y Failing) int { return y.LastFailedAt.Compare(x.LastFailedAt) })
	return found[:min(len(found), filter.Limit)], nil
}

// FailureGroups is like [Store.FailureGroups], but groups at most [MaxPage] dead messages and
// [MaxPage] retrying messages.
func (m *Memory) FailureGroups(ctx context.Context, filter DeadFilter) (inbox.Failures, error) {
	filter.After, filter.Limit = 0, MaxPage
	dead, err := m.ListDead(ctx, filter)
	if err != nil {
		return inbox.Failures{}, err
	}
	failing, err := m.Failing(ctx, filter)
	var groups fingerprint.Groups
	for _, d := range dead {
		groups.Add(fingerprint.Failure{
			Consumer: d.Consumer, Topic: d.Envelope.Topic, MessageID: d.Envelope.Message.UUID, Error: d.LastError, Seq: d.Seq, Dead: true,
			First: d.DiedAt, Last: d.DiedAt,
		})
	}
	for _, f := range failing {
		groups.Add(fingerprint.Failure{Consumer: f.Consumer, Topic: f.Topic, MessageID: f.MessageID, Error: f.LastError, First: f.FirstFailedAt, Last: f.LastFailedAt})
	}
	return inbox.Failures{Groups: groups.All(), MoreDead: len(dead) == MaxPage, MoreFailing: len(failing) == MaxPage}, err
}
