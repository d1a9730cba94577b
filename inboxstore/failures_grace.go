package inboxstore

import (
	"context"
	"database/sql"
	"errors"
	"slices"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/optional"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// A message's grace period is measured from its first failure; see [Store.isExcused]. The end of a
// pause moves that time forward, so that the pause does not use up the period.

// resume ends a pause and extends the grace periods of the consumer's messages, in one transaction.
func (s *Store) resume(ctx context.Context, consumer string) (changed bool, err error) {
	end := func(ctx context.Context) error {
		list, err := s.optional.pauses.Pauses(ctx)
		if err != nil {
			return err
		}
		if changed, err = s.optional.pauses.Resume(ctx, consumer); err != nil || !changed {
			return err
		}
		return s.extendGrace(ctx, list, consumer)
	}
	if _, noTx := s.work.Conn(ctx); noTx != nil {
		err = s.own(ctx, end, uow.At(sql.LevelReadCommitted))
	} else {
		err = s.work.Do(ctx, end)
	}
	return changed && err == nil, err
}

func (s *Store) extendGrace(ctx context.Context, list []inbox.Pause, consumer string) error {
	since, found := pausedSince(list, consumer)
	if !found || !s.has("extend_grace") {
		return nil
	}
	err := s.optional.grace.Do(ctx, func(ctx context.Context, tx optional.Tx) error {
		_, err := tx.Exec(ctx, "extend_grace", consumer, since.UnixMicro())
		return err
	})
	if errors.Is(err, errors.ErrUnsupported) { // a role that may only pause must still be able to resume
		return nil
	}
	return err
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

func pausedSince(list []inbox.Pause, consumer string) (since time.Time, found bool) {
	i := slices.IndexFunc(list, func(p inbox.Pause) bool { return p.Name == consumer })
	if i < 0 {
		return since, false
	}
	return list[i].Since, true
}
