package console

import (
	"cmp"
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/operator/summary"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
)

// Package router/throttle limits how many messages of a consumer start or run, and records the limit that a
// consumer last reached. This file reads those records, so that the overview reports the waiting messages as
// throttled, instead of raising an alert about an old backlog.

// throttledFor is how long a consumer counts as throttled after it has reached a limit. While messages
// wait, claims record the limit several times in this period.
const throttledFor = 30 * time.Second

// missingTablesTTL is how long the console assumes that the optional throttle tables are still missing. Each check
// takes a transaction.
const missingTablesTTL = 2 * time.Minute

// reachedLimit is the limit of package router/throttle that a consumer last reached.
type reachedLimit struct {
	consumer, limit      string // limit is a key of limitNames, unless it is unknown to this release
	microsSinceLastStart *int64 // microseconds since a message last started; nil if none has
}

// limitNames maps the stored name of each limit to its description.
var limitNames = map[string]string{
	"running":        "the total concurrency limit",
	"tenant_running": "a tenant’s concurrency limit",
	"rate":           "the total rate limit",
	"tenant_rate":    "a tenant’s rate limit",
}

// item returns the summary's line. A concurrency limit is reached both by a busy consumer and by hung handlers.
// For such a limit, the line says when a message last started, which tells the two apart.
func (t *reachedLimit) item() summary.Item {
	item := summary.Item{
		Kind:      summary.Throttled,
		Text:      "Throttled by " + cmp.Or(limitNames[t.limit], "a limit"),
		Consumers: []string{t.consumer},
		Limit:     t.limit,
	}
	if t.limit == "running" || t.limit == "tenant_running" {
		item.Detail = "No message has started under this limit."
		if t.microsSinceLastStart != nil {
			age := time.Duration(max(0, *t.microsSinceLastStart)) * time.Microsecond
			item.Detail = "A message last started " + formatDuration(age) + " ago."
		}
	}

	return item
}

// throttlesCache holds the limits that consumers have reached. It needs no lock: setThrottles runs only while the
// sampler reads the counts, and the sampler allows one such read at a time.
type throttlesCache struct {
	statements    *sqlrun.Runner // the statements of throttle_operator.sql
	reachedLimits []reachedLimit
	expires       time.Time

	// tablesExist reports that the last read succeeded, so the throttle tables exist. It is atomic, because requests
	// also read it outside the sampler, in cacheIntervals.overviewFailuresTTL.
	tablesExist atomic.Bool
}

// setThrottles sets the Throttle field of each consumer whose messages wait for a limit. The overview then names
// that limit, and ignores the age of their backlog. It runs no query if no message is pending.
func (c *throttlesCache) setThrottles(ctx context.Context, all []messageCounts) error {
	if !slices.ContainsFunc(all, func(s messageCounts) bool { return s.Pending.N > 0 }) {
		return nil
	}

	if !time.Now().Before(c.expires) {
		if err := c.refresh(ctx); err != nil {
			return err
		}
	}

	for _, t := range c.reachedLimits {
		i := slices.IndexFunc(all, func(s messageCounts) bool { return s.Consumer == t.consumer && s.Pending.N > 0 })
		if i >= 0 {
			all[i].Throttle = &t
		}
	}

	return nil
}

// refresh reads the limits that consumers have reached within throttledFor. The throttle tables are optional, so it is
// no error if they are missing.
//
// Unless the last read succeeded, it first asks the catalog whether the tables are available, because the server would
// log an error for a query of a missing table. The statement "is_readable" returns one boolean, and
// "list_limited_consumers" returns a row for each consumer that has reached a limit in the given number of
// microseconds.
func (c *throttlesCache) refresh(ctx context.Context) (err error) {
	if !c.tablesExist.Load() {
		available, err := sqlrun.Query(ctx, c.statements, "is_readable", nil, sqlrun.Column[bool])
		if err != nil {
			return err
		}
		if !slices.Contains(available, true) {
			c.expires = time.Now().Add(missingTablesTTL)
			return nil
		}
	}

	scanThrottle := func(scan sqlrun.Scan) (t reachedLimit, err error) {
		err = scan(&t.consumer, &t.limit, &t.microsSinceLastStart)
		return t, err
	}
	c.reachedLimits, err = sqlrun.Query(ctx, c.statements, "list_limited_consumers", []any{throttledFor.Microseconds()}, scanThrottle)
	c.tablesExist.Store(err == nil)
	if err != nil {
		return err
	}

	// Expire well within throttledFor, so that the cache lags the records by at most half of that period.
	c.expires = time.Now().Add(throttledFor / 2)
	return nil
}
