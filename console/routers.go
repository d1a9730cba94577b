package console

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/tables/activity"
)

// Each router periodically writes a heartbeat with its name and consumers. This file reads and caches the
// heartbeats, from which the overview learns which consumers have a live process. The same query returns the
// overruns, the messages that are still running after HandleTimeout.

// routersView holds the heartbeats of the routers, newest first. The summary reads Missing, Unread and
// lacksReportTables to tell the operator what it could not check.
type routersView struct {
	heartbeats        []activity.Heartbeat
	overruns          overrunsView
	readAt            time.Time
	Missing, Unread   bool // Missing: the table is unavailable. Unread: the query failed or timed out.
	lacksReportTables bool // inbox_schema_reports and outbox_messages_errors (migration 8) are unavailable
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
// by the first call of readRouters. A result expires after minCacheTTL, or after cacheIntervals.detailsTTL if the table
// of heartbeats was missing.
type routersCache struct {
	semaphore  chan struct{} // guards the other fields; unlike a mutex, it lets a canceled request stop waiting
	heartbeats *activity.HeartbeatTable
	view       routersView
	expires    time.Time

	overruns          *activity.Overruns // nil without an inbox
	overrunsMissingAt time.Time          // when the table of overruns was last unavailable
}

// readRouters returns the heartbeats and the overruns from the cache, which it refreshes if that has expired.
//
// The overview is useful without them, so a failed query is logged and reported as Unread. That result is not cached,
// so the next request queries again.
func (c *console) readRouters(ctx context.Context) routersView {
	cache := c.sampler.routers
	select {
	case cache.semaphore <- struct{}{}:
		defer func() { <-cache.semaphore }()
	case <-ctx.Done():
		return routersView{Unread: true}
	}

	if time.Now().Before(cache.expires) {
		return cache.view
	}

	if cache.heartbeats == nil {
		// The heartbeats are read from the inbox's database, or from the outbox's if there is no inbox.
		cache.heartbeats = activity.NewHeartbeatTable(cmp.Or(c.inbox, c.outbox).unitOfWork)
		if c.inbox != nil {
			cache.overruns = activity.NewOverruns(c.inbox.unitOfWork)
		}
	}

	list, overruns, err := cache.readWithOverruns(ctx)
	if errors.Is(err, errors.ErrUnsupported) {
		cache.view = routersView{Missing: true}
		cache.expires = time.Now().Add(c.intervals.detailsTTL)
		return cache.view
	}
	if err != nil {
		c.logQueryError(ctx, err)
		return routersView{Unread: true}
	}

	// Drop the expired heartbeats that newer ones have replaced, so that a restart does not look like a lost
	// process.
	list, _ = activity.SplitObsolete(list)
	cache.view = routersView{
		heartbeats:        list,
		overruns:          overruns,
		lacksReportTables: cache.heartbeats.LacksReports(),
		readAt:            time.Now(),
	}
	cache.expires = time.Now().Add(minCacheTTL)

	return cache.view
}
