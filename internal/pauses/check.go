package pauses

import (
	"context"
	"slices"
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/timeutil"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

const (
	// trustedAge is the age up to which a snapshot can allow a handler to start. It is below the 5 s
	// in which a pause must take effect, and above [MaxAge], so that no message waits for the query
	// of a cache that is being polled.
	trustedAge = 4 * time.Second
	// patience limits the wait for a query in [Cache.Paused]. The caller's subscriber may hold the
	// pool's only connection.
	patience = 250 * time.Millisecond
	// Tick is how often a waiting goroutine checks a cache.
	Tick = 250 * time.Millisecond
)

// Has reports whether name is paused.
func (s *Snapshot) Has(name string) bool { return slices.Contains(s.Names, name) }

func (s *Snapshot) trusted() bool {
	return s.changes == changes.Load() && time.Since(s.at) < trustedAge
}

// Paused reports whether name is known to be paused. It returns false if the snapshot is outdated
// and the store does not answer promptly, so only [Cache.Verify] can allow a handler to start.
func (c *Cache) Paused(ctx context.Context, name string) bool {
	if last := c.Last(); last.trusted() {
		return last.Has(name)
	}
	ctx, cancel := context.WithTimeout(uow.Detach(ctx), patience)
	defer cancel()
	current, err := c.Current(ctx)
	return err == nil && current.Has(name)
}

// Verify reports whether name is paused. If the snapshot is outdated, Verify queries the store in
// the transaction of ctx, if there is one. It does not wait for a query of [Cache.Current], which
// may be waiting for that transaction's connection.
func (c *Cache) Verify(ctx context.Context, name string) (paused bool, err error) {
	last := c.Last()
	if !last.trusted() {
		last, err = c.read(ctx)
	}
	return last.Has(name), err
}

// Wait blocks while [Cache.Paused] returns true. It returns false if ctx is canceled or ending is
// closed first.
func (c *Cache) Wait(ctx context.Context, name string, ending <-chan struct{}) bool {
	for c.Paused(ctx, name) {
		if !timeutil.Sleep(ctx, Tick, ending) {
			return false
		}
	}
	return ctx.Err() == nil
}

type cacheKey struct{}

// WithCache returns a context in which an inbox subscriber uses c instead of its own cache.
func WithCache(ctx context.Context, c *Cache) context.Context {
	return context.WithValue(ctx, cacheKey{}, c)
}

// CacheIn returns the cache from [WithCache], or nil.
func CacheIn(ctx context.Context) *Cache {
	c, _ := ctx.Value(cacheKey{}).(*Cache)
	return c
}
