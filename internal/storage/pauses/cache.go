package pauses

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/schema"
	"github.com/watermill-inbox/watermill-inbox/internal/timeutil"
)

// An operator pauses a consumer or an outbox topic by adding its name to a table, possibly from another process.
// This file caches that list as a [Snapshot]. A cache is refreshed by whichever caller finds it outdated. The
// checks that a delivery makes against it are in check.go.

// MaxAge is how long a [Cache] uses the list that it has read. It leaves time to stop the work in
// progress within the 5 s in which a pause must take effect.
const MaxAge = 2 * time.Second

// generation counts the pauses and resumes in this process, which expire every cache immediately.
var generation atomic.Uint64

// expireCaches makes every snapshot in this process outdated, because each holds the counter's earlier value.
func expireCaches() { generation.Add(1) }

// Source is a store that supports pauses.
type Source interface {
	Pauses(ctx context.Context) ([]inbox.Pause, error)
}

// A Cache holds the paused names of a store, so that checking a message needs no query. It starts
// no goroutine, and is safe for concurrent use.
type Cache struct {
	timeout          timeutil.Timeout
	source           Source
	querySemaphore   chan struct{} // allows one query at a time
	last             atomic.Pointer[Snapshot]
	refreshFailedFor atomic.Pointer[Snapshot] // the latest snapshot that [Cache.Paused] failed to replace
}

// A Snapshot is the result of one query. It must not be modified.
type Snapshot struct {
	// Names lists the paused consumers or topics, in sorted order.
	Names []string

	readAt        time.Time            // when the query began
	generation    uint64               // the process's counter of pauses and resumes at that time
	lastRunningAt map[string]time.Time // when each paused name was last known to be running
	graceUntil    time.Time            // set after a slow query; see Usable
}

// Fresh reports whether s is younger than [MaxAge], and this process has changed no pause since.
func (s *Snapshot) Fresh() bool {
	return s.generation == generation.Load() && time.Since(s.readAt) < MaxAge
}

// Usable is like Fresh, but also accepts the result of a slow query for [MaxAge] after it returned.
// After a long wait for a connection, a snapshot can be expired on arrival, and each message would
// otherwise wait for another query.
func (s *Snapshot) Usable() bool { return s.Fresh() || time.Now().Before(s.graceUntil) }

// IsStillEmpty reports whether s lists no pause, and this process has changed none since.
func (s *Snapshot) IsStillEmpty() bool { return len(s.Names) == 0 && s.generation == generation.Load() }

// NewCache returns an empty cache of the pauses in source.
func NewCache(source Source) *Cache {
	c := &Cache{source: source, querySemaphore: make(chan struct{}, 1)}
	c.last.Store(&Snapshot{})
	return c
}

// Last returns the latest snapshot without a query.
func (c *Cache) Last() *Snapshot { return c.last.Load() }

// FreshSnapshot returns a fresh snapshot, and queries the store if it has none. If the query fails,
// it returns the previous snapshot and the error.
func (c *Cache) FreshSnapshot(ctx context.Context) (*Snapshot, error) {
	return c.refresh(ctx, (*Snapshot).Fresh)
}

// UsableSnapshot is like [Cache.FreshSnapshot], but does not query while [Snapshot.Usable] is true.
func (c *Cache) UsableSnapshot(ctx context.Context) (*Snapshot, error) {
	return c.refresh(ctx, (*Snapshot).Usable)
}

// refresh returns the latest snapshot if valid accepts it, and otherwise queries the store.
func (c *Cache) refresh(ctx context.Context, valid func(*Snapshot) bool) (*Snapshot, error) {
	if last := c.Last(); valid(last) {
		return last, nil
	}

	select {
	case c.querySemaphore <- struct{}{}:
		defer func() { <-c.querySemaphore }()
	case <-ctx.Done():
		return c.Last(), ctx.Err()
	}

	// Another call may have read the pauses while this one waited for its turn.
	if last := c.Last(); valid(last) {
		return last, nil
	}

	// The query holds the semaphore, so without a timeout, one that hangs would block every later refresh.
	ctx, done := c.timeout.Start(ctx)
	defer done()

	return c.queryAndStore(ctx)
}

// queryAndStore queries the store, and makes the result the cache's latest snapshot. If the query fails, it returns the
// previous snapshot and the error.
func (c *Cache) queryAndStore(ctx context.Context) (*Snapshot, error) {
	// The time and the counter are read before the query. If this process changes a pause during the query, the result
	// may lack that change, and the counter then shows the snapshot as outdated.
	next := &Snapshot{readAt: time.Now(), generation: generation.Load()}
	list, err := c.source.Pauses(ctx)
	if errors.As(err, new(schema.VersionError)) {
		// The last snapshot may still be young enough to let a handler start. This one never is.
		c.last.Store(&Snapshot{Names: c.Last().Names})
	}
	if err != nil {
		return c.Last(), err
	}

	// A slow query has used up much of the snapshot's lifetime; see Snapshot.Usable.
	if now := time.Now(); now.Sub(next.readAt) > MaxAge/2 {
		next.graceUntil = now.Add(MaxAge)
	}

	for _, p := range list {
		next.Names = append(next.Names, p.Name)
	}

	return c.storeIfNewest(next), nil
}

// storeIfNewest makes next the cache's latest snapshot, and returns it. If a query that began later has already
// finished, storeIfNewest keeps and returns that query's snapshot instead. Queries can overlap, because
// [Cache.PausedInTransaction] does not take the semaphore.
func (c *Cache) storeIfNewest(next *Snapshot) *Snapshot {
	next.lastRunningAt = make(map[string]time.Time, len(next.Names))

	for {
		last := c.Last()
		if last.readAt.After(next.readAt) {
			return last
		}

		// Each paused name inherits the time at which it was last seen running. Cache.MayStart uses that time to
		// limit how long after a pause a handler can still start.
		for _, name := range next.Names {
			next.lastRunningAt[name] = last.lastKnownRunning(name)
		}

		if c.last.CompareAndSwap(last, next) {
			return next
		}
	}
}

// lastKnownRunning returns the latest time at which name is known not to have been paused.
func (s *Snapshot) lastKnownRunning(name string) time.Time {
	if at, paused := s.lastRunningAt[name]; paused {
		return at
	}
	return s.readAt
}
