package console

import "time"

// cacheIntervals holds how often the console repeats its queries. Open pages refresh themselves, so the intervals are
// chosen to keep such a page under one database round trip per second, on average.
//
// A user's change in the console expires the cached counts, failure groups and pauses early.
type cacheIntervals struct {
	betweenSamples time.Duration // between background samples
	countsTTL      time.Duration // how long the overview caches the pending, scheduled and running counts
	failuresTTL    time.Duration // how long the overview caches the failure groups
	detailsTTL     time.Duration // how long activity and pauses are cached
	tabCountsTTL   time.Duration // how long a list caches the pending, scheduled and running counts
	tabFailuresTTL time.Duration // how long a list caches the dead and retrying counts
}

// cacheIntervalsFor returns the intervals for the inbox and the outbox. A nil box is one that is not configured.
//
// On PostgreSQL, the library changes planner settings for its statements. That requires a transaction, and adds three
// round trips to each read. If a box's dialect has such settings, the intervals are longer, so that a page still
// stays under one round trip per second.
func cacheIntervalsFor(boxes ...*box) cacheIntervals {
	for _, b := range boxes {
		if b != nil && b.statements.HasPlannerSettings() {
			return cacheIntervals{
				betweenSamples: time.Minute,
				countsTTL:      15 * time.Second,
				failuresTTL:    30 * time.Second,
				detailsTTL:     time.Minute,
				tabCountsTTL:   time.Minute,
				tabFailuresTTL: 2 * time.Minute,
			}
		}
	}

	return cacheIntervals{
		betweenSamples: minSampleInterval,
		countsTTL:      minCacheTTL,
		failuresTTL:    15 * time.Second,
		detailsTTL:     30 * time.Second,
		tabCountsTTL:   minCacheTTL,
		tabFailuresTTL: time.Minute,
	}
}

// overviewFailuresTTL returns how long the overview caches the failure groups. inbox may be nil. If it has the throttle
// tables, the overview queries those too, and reads the groups less often to stay under one round trip per
// second.
func (p cacheIntervals) overviewFailuresTTL(inbox *box) time.Duration {
	if inbox != nil && inbox.throttles.tablesExist.Load() {
		return max(p.failuresTTL, 30*time.Second)
	}
	return p.failuresTTL
}
