package console

import "time"

// pace holds how often the console repeats its queries. Open pages refresh themselves, so the intervals are chosen to
// keep such a page under one database round trip per second, on average.
//
// A user's change in the console expires the cached counts, failure groups and pauses early.
type pace struct {
	charts      time.Duration // between background samples
	counts      time.Duration // how long the overview caches the pending, scheduled and running counts
	failures    time.Duration // how long the overview caches the failure groups
	details     time.Duration // how long activity and pauses are cached
	tabCounts   time.Duration // how long a list caches the pending, scheduled and running counts
	tabFailures time.Duration // how long a list caches the dead and retrying counts
}

// paceOf returns the pace for the inbox and the outbox. A nil box is one that is not configured.
//
// On PostgreSQL, the library changes planner settings for its statements. That requires a transaction, and adds three
// round trips to each read. If a box's dialect has such settings, the intervals are longer, so that a page still
// stays under one round trip per second.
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
