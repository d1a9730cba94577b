package console

import "time"

// pace holds the intervals that keep a page with auto-refresh under one round trip per second. A
// change made in the console invalidates the cached counts, failure groups and pauses.
type pace struct {
	charts      time.Duration // between background samples
	counts      time.Duration // how long the overview caches the pending, scheduled and running counts
	failures    time.Duration // how long the overview caches the failure groups
	details     time.Duration // how long activity and pauses are cached
	tabCounts   time.Duration // how long a list caches the pending, scheduled and running counts
	tabFailures time.Duration // how long a list caches the dead and retrying counts
}

// paceOf returns the pace for boxes, which may be nil. Planner settings add three round trips to each
// transaction. A page's main query then leaves less room for the others, so they run less often. Of
// the built-in dialects, that applies to PostgreSQL.
func paceOf(boxes ...*box) pace {
	for _, b := range boxes {
		if b != nil && b.db.HasSettings() {
			return pace{
				charts:      time.Minute,
				counts:      15 * time.Second,
				failures:    30 * time.Second,
				details:     time.Minute,
				tabCounts:   time.Minute,
				tabFailures: 2 * time.Minute,
			}
		}
	}

	return pace{
		charts:      sampleEvery,
		counts:      freshFor,
		failures:    15 * time.Second,
		details:     30 * time.Second,
		tabCounts:   freshFor,
		tabFailures: time.Minute,
	}
}

// failuresWith returns how long the overview caches the failure groups. inbox may be nil. If it has the throttle
// tables, the overview queries those too, and reads the groups less often to stay under one round trip per
// second.
func (p pace) failuresWith(inbox *box) time.Duration {
	if inbox != nil && inbox.throttles.installed.Load() {
		return max(p.failures, 30*time.Second)
	}
	return p.failures
}
