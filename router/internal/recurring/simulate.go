package recurring

import (
	"context"
	"crypto/rand"
	"time"

	"github.com/watermill-inbox/watermill-inbox/uow"
)

// Simulate returns a function that sends the ticks that are due at now, a test's time, and returns the time of the next
// tick. The schedule starts at the time of the first call.
//
// A test's clock runs ahead of the database's, and later tests may reuse the database. Simulate therefore keeps the
// progress in memory, and uses message IDs that no other simulation uses. It works on a copy of the schedule, so the
// caller's Store stays unchanged.
func (s Schedule) Simulate(work *uow.UnitOfWork) func(ctx context.Context, now time.Time) (next time.Time, err error) {
	store := &simulatedStore{work: work, doneUntil: map[string]time.Time{}}
	s.Store = store
	s.idPrefix = rand.Text()

	return func(ctx context.Context, now time.Time) (time.Time, error) {
		store.now = now
		_, done, err := s.sendDueTicks(ctx)
		return s.Cron.Next(done), err
	}
}

// simulatedStore is the [Store] of one simulation, which has no other replica or service.
type simulatedStore struct {
	work      *uow.UnitOfWork
	now       time.Time
	doneUntil map[string]time.Time // the progress, by name
}

func (s *simulatedStore) progress(_ context.Context, name string) (now, done time.Time, err error) {
	return s.now.UTC(), s.doneUntil[name], nil
}

func (s *simulatedStore) initProgress(_ context.Context, name string, done time.Time) error {
	if s.doneUntil[name].IsZero() {
		s.doneUntil[name] = done
	}
	return nil
}

// advance moves the progress only after the commit, so the ticks of a failed transaction are sent later.
func (s *simulatedStore) advance(ctx context.Context, names []string, _, last time.Time, fn func(context.Context) error) (bool, error) {
	if err := s.work.Do(ctx, fn); err != nil {
		return false, err
	}

	for _, name := range names {
		s.doneUntil[name] = last
	}
	return true, nil
}

func (*simulatedStore) definitions(context.Context, string) ([]definition, error) { return nil, nil }
func (*simulatedStore) saveDefinition(context.Context, string, definition) error  { return nil }
