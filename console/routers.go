package console

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/storage/activity"
)

// Each router periodically writes a heartbeat with its name and consumers. This file reads and caches the
// heartbeats, from which the overview learns which consumers have a live process. The same query returns the
// overruns, the messages that are still running after HandleTimeout.

// routersView holds the heartbeats of the routers, newest first.
type routersView struct {
	heartbeats []activity.Heartbeat
	overruns   overrunsView
	readAt     time.Time
	Unread     bool // the query failed or timed out
}

// ByName returns the heartbeats in an order that does not change at each refresh.
func (v routersView) ByName() []activity.Heartbeat {
	return slices.SortedFunc(slices.Values(v.heartbeats), func(a, b activity.Heartbeat) int {
		return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.Host, b.Host), cmp.Compare(a.ID, b.ID))
	})
}

// expiredWithoutConsumers returns the names of the routers that have no consumers and whose heartbeats have
// expired. The overview has a row per consumer, so the summary must name these routers separately. It omits a
// forwarder without a router, which belongs to the outbox's row.
func (v routersView) expiredWithoutConsumers() (names []string) {
	for _, h := range v.ByName() {
		if !h.Live() && len(h.Consumers) == 0 && !h.Standalone() {
			names = append(names, cmp.Or(h.Name, "Unnamed router"))
		}
	}
	return names
}

// purgeLag returns the longest time by which a live router reports the purge of expired rows to be behind.
func (v routersView) purgeLag() (lag time.Duration) {
	for _, h := range v.heartbeats {
		if h.Live() {
			lag = max(lag, h.PurgeLag)
		}
	}
	return lag
}

// routersCache holds the last result of readRouters. The fields heartbeats and overruns query their tables, and are set
// by the first call of readRouters. A result expires after minCacheTTL.
type routersCache struct {
	semaphore  chan struct{} // guards the other fields; unlike a mutex, it lets a canceled request stop waiting
	heartbeats *activity.HeartbeatTable
	view       routersView
	expires    time.Time

	overruns *activity.Overruns // nil without an inbox
}

// readRouters returns the heartbeats and the overruns from the cache, which it refreshes if that has expired.
//
// The overview is useful without them, so a failed query is logged and reported as Unread. That result is not cached,
// so the next request queries again. Only a setup error is returned.
func (c *console) readRouters(ctx context.Context) (routersView, error) {
	cache := c.sampler.routers
	select {
	case cache.semaphore <- struct{}{}:
		defer func() { <-cache.semaphore }()
	case <-ctx.Done():
		return routersView{Unread: true}, nil
	}

	if time.Now().Before(cache.expires) {
		return cache.view, nil
	}

	if cache.heartbeats == nil {
		// The heartbeats are read from the inbox's database, or from the outbox's if there is no inbox.
		cache.heartbeats = activity.NewHeartbeatTable(cmp.Or(c.inbox, c.outbox).unitOfWork)
		if c.inbox != nil {
			cache.overruns = activity.NewOverruns(c.inbox.unitOfWork)
		}
	}

	list, overruns, err := cache.readWithOverruns(ctx)
	if err != nil {
		return routersView{Unread: true}, c.failOrLog(ctx, err)
	}

	// Drop the expired heartbeats that newer ones have replaced, so that a restart does not look like a lost
	// process.
	list, _ = activity.SplitObsolete(list)
	cache.view = routersView{heartbeats: list, overruns: overruns, readAt: time.Now()}
	cache.expires = time.Now().Add(minCacheTTL)

	return cache.view, nil
}
