package pauses

import (
	"context"
	"slices"
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/db/txmark"
	"github.com/watermill-inbox/watermill-inbox/internal/timeutil"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// This file has the checks that a delivery passes. Cache.Paused admits it before a transaction begins,
// and waits only briefly for the database. Cache.MayStart is the binding check just before the handler. A snapshot is
// the list of paused names that one query has read, and a name is a consumer or a topic.

const (
	// maxAdmissionAge is the age up to which a snapshot can admit a delivery. It is above [MaxAge], so that
	// no message waits for the query of a cache that is being polled.
	maxAdmissionAge = 3 * time.Second
	// startGracePeriod is how long an admitted delivery can start its handler after the consumer was last seen
	// running. It is below the 5 s in which a pause must take effect.
	startGracePeriod = 4500 * time.Millisecond
	// queryWait limits the wait for a query in [Cache.Paused]. The caller's subscriber may hold the
	// pool's only connection.
	queryWait = 250 * time.Millisecond
	// pausedQueryWait replaces queryWait while the name is paused. If the query of Paused times out for a running
	// consumer, [Cache.PausedInTransaction] still reads the pauses in a handler's transaction. A paused consumer runs
	// no handler and lacks that fallback, so the query of Paused gets more time to notice the resume.
	pausedQueryWait = 2 * time.Second
	// CheckInterval is how often a waiting goroutine checks a cache.
	CheckInterval = 250 * time.Millisecond
)

// IsPaused reports whether name is paused.
func (s *Snapshot) IsPaused(name string) bool { return slices.Contains(s.Names, name) }

// canAdmit reports whether s is younger than maxAdmissionAge, and this process has changed no pause since.
func (s *Snapshot) canAdmit() bool {
	return s.generation == generation.Load() && time.Since(s.readAt) < maxAdmissionAge
}

// Paused reports whether name is known to be paused. A delivery for which it returns false is "admitted".
//
// If the snapshot is outdated, Paused queries the store, outside the transaction of ctx. If the store does not
// answer promptly, Paused returns the last known state, and remembers the failure so that later deliveries do not
// wait too. A result of false can therefore be wrong, and only [Cache.MayStart] can allow a handler to start.
func (c *Cache) Paused(ctx context.Context, name string) bool {
	last := c.Last()
	paused := last.IsPaused(name)
	if last.canAdmit() {
		return paused
	}

	// A query has already failed to replace this snapshot, so further deliveries do not wait for one.
	// MayStart still checks each of them.
	if !paused && c.refreshFailedFor.Load() == last {
		return false
	}

	limit := queryWait
	if paused {
		limit = pausedQueryWait
	}

	// The query stays out of any transaction in ctx, because canceling it at the limit would abort that transaction.
	ctx, cancel := context.WithTimeout(uow.Detach(ctx), limit)
	defer cancel()

	// After an error, current is the last known state.
	current, err := c.FreshSnapshot(ctx)
	if err != nil {
		c.refreshFailedFor.Store(last)
	}

	return current.IsPaused(name)
}

// MayStart reports whether a delivery that [Cache.Paused] has admitted may start its handler. It queries the store
// like [Cache.PausedInTransaction].
//
// An admitted delivery is already inside the application's middlewares, which would see an error if it were
// stopped. MayStart therefore still returns true for a paused consumer that was seen running less than startGracePeriod
// ago.
func (c *Cache) MayStart(ctx context.Context, name string) (bool, error) {
	paused, err := c.PausedInTransaction(ctx, name)
	if err != nil {
		return false, err
	}
	if !paused {
		return true, nil
	}

	// The delivery may start if the consumer was seen running recently.
	return time.Since(c.Last().lastKnownRunning(name)) < startGracePeriod, nil
}

// PausedInTransaction reports whether name is paused. If the snapshot is outdated, it queries the store in
// the transaction of ctx, if there is one. It does not wait for a query of [Cache.FreshSnapshot], which
// may be waiting for that transaction's connection.
//
// The result of the query also becomes the cache's latest snapshot.
func (c *Cache) PausedInTransaction(ctx context.Context, name string) (paused bool, err error) {
	last := c.Last()
	if !last.canAdmit() {
		// Unobserved keeps this query from counting as an effect of the handler. After an error, queryAndStore returns
		// the previous snapshot.
		last, err = c.queryAndStore(txmark.Unobserved(ctx))
	}
	return last.IsPaused(name), err
}

// WaitForResume blocks while [Cache.Paused] returns true. It returns false if ctx is canceled or ending is
// closed first.
func (c *Cache) WaitForResume(ctx context.Context, name string, ending <-chan struct{}) bool {
	for c.Paused(ctx, name) {
		if !timeutil.Sleep(ctx, CheckInterval, ending) {
			return false
		}
	}
	return ctx.Err() == nil
}
