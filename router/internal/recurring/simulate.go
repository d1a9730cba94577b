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
	var clock time.Time
	s.Store = memoryStore{memoryState: newMemoryState(func() time.Time { return clock }), work: work}
	s.idPrefix = rand.Text()

	return func(ctx context.Context, now time.Time) (time.Time, error) {
		clock = now
		_, done, err := s.sendDueTicks(ctx)
		return s.Cron.Next(done), err
	}
}
