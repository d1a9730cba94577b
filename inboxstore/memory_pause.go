package inboxstore

import (
	"context"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// Pause is like [Store.Pause].
func (m *Memory) Pause(ctx context.Context, p inbox.Pause) (changed bool, err error) {
	if err := checkPause(m.Validate(), p.Name); err != nil {
		return false, err
	}
	return m.pauses.Pause(ctx, p)
}

// Resume is like [Store.Resume].
func (m *Memory) Resume(ctx context.Context, consumer string) (changed bool, err error) {
	if err := checkPause(m.Validate(), consumer); err != nil {
		return false, err
	}
	return m.resume(ctx, consumer)
}

// Pauses is like [Store.Pauses].
func (m *Memory) Pauses(ctx context.Context) ([]inbox.Pause, error) {
	if err := m.Validate(); err != nil {
		return nil, err
	}
	return m.pauses.Pauses(ctx)
}

// resume is like [Store.resume].
func (m *Memory) resume(ctx context.Context, consumer string) (changed bool, err error) {
	list, err := m.pauses.Pauses(ctx)
	if err != nil {
		return false, err
	}
	if since, found := pausedSince(list, consumer); found {
		extend := func() { m.extendGrace(consumer, since) }
		if uow.AfterCommit(ctx, extend) != nil {
			extend()
		}
	}
	return m.pauses.Resume(ctx, consumer)
}

func (m *Memory) extendGrace(consumer string, since time.Time) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for id, f := range m.failures {
		if id.consumer == consumer {
			f.FirstFailedAt = f.FirstFailedAt.Add(min(time.Since(since), time.Since(f.FirstFailedAt)))
		}
	}
}
