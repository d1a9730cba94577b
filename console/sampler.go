package console

import (
	"context"
	"maps"
	"sync"
	"time"
)

// The overview needs counts that are expensive to query, and charts of how they changed. A sample is one reading
// of those counts. Requests reuse the last sample while it is young enough, and a timer takes further samples, so
// that the charts have points while no page is open. The failure groups (failed messages, grouped by error) are
// cached beside the counts, but are read only for requests.

const (
	// minCacheTTL is the shortest time for which the overview caches a result.
	minCacheTTL = 4 * time.Second
	// minSampleInterval is the shortest interval between background samples, and also the timeout of each.
	minSampleInterval = 10 * time.Second

	// sampleDelayFactor limits the load on a slow database. The next background sample waits at least this many times
	// the duration of the last read, so sampling takes at most about 5% of the time.
	sampleDelayFactor = 20
	// chartSpan is the time span of a chart, and how long sampling continues after the last
	// request.
	chartSpan = time.Hour
)

// chartPoint is one data point of a consumer's charts.
type chartPoint struct {
	at     time.Time
	depth  int64         // pending and running messages
	oldest time.Duration // how long the oldest pending message had been due
}

// sample holds the cached counts, chart history and failure groups.
type sample struct {
	countsReadAt time.Time // when the counts were read; zero if they must be read again
	counts       []messageCounts
	history      map[string][]chartPoint // by consumer; "" is the outbox

	failures       failureGroups
	failuresReadAt time.Time // when the failures were read
}

// sampler caches the overview's data for all users, and records the chart history in the process's memory. It samples
// in the background from the first request until chartSpan after the last.
type sampler struct {
	intervals    cacheIntervals
	readCounts   func(context.Context) ([]messageCounts, error)
	readFailures func(context.Context) (failureGroups, error)

	// The sampler only holds these two caches. The overview's requests read and refresh them.
	activity *activityCache
	routers  *routersCache

	countsSemaphore, failuresSemaphore chan struct{} // semaphores that allow one read of each kind at a time

	mu          sync.Mutex // guards the fields below
	latest      sample
	lastRequest time.Time   // when sampleForRequest was last called
	generation  int         // how often invalidate was called; a read that overlaps a call is not reused
	timer       *time.Timer // starts the next background sample
}

func newSampler(
	intervals cacheIntervals,
	readCounts func(context.Context) ([]messageCounts, error),
	readFailures func(context.Context) (failureGroups, error),
) *sampler {
	return &sampler{
		intervals:         intervals,
		readCounts:        readCounts,
		readFailures:      readFailures,
		activity:          newActivityCache(),
		routers:           &routersCache{semaphore: make(chan struct{}, 1)},
		countsSemaphore:   make(chan struct{}, 1),
		failuresSemaphore: make(chan struct{}, 1),
		latest:            sample{history: map[string][]chartPoint{}},
	}
}

// sampleForRequest returns the current sample. It queries the database if the cached counts have reached maxAge.
//
// It also records the time of the request, which keeps the background sampling going for another hour.
func (s *sampler) sampleForRequest(ctx context.Context, maxAge time.Duration) (sample, error) {
	s.mu.Lock()
	s.lastRequest = time.Now()
	s.mu.Unlock()
	return s.refreshCounts(ctx, maxAge)
}

// invalidate expires the cached counts and failure groups after a user has changed something, so that the next
// request sees the change. It also increments s.generation, which expires the caches of pauses and outbox alerts,
// and keeps a query that is already running from caching its outdated result.
func (s *sampler) invalidate() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.latest.countsReadAt = time.Time{}
	s.latest.failuresReadAt = time.Time{}
	s.latest.failures = failureGroups{} // their error texts may have been erased
	s.generation++
}

// currentFailures returns the counts of dead and retrying messages by error, for all consumers and topics. It reuses
// a result that is younger than maxAge. Otherwise it queries the database and caches the result.
func (s *sampler) currentFailures(ctx context.Context, maxAge time.Duration) (failureGroups, error) {
	select {
	case s.failuresSemaphore <- struct{}{}:
		defer func() { <-s.failuresSemaphore }()
	case <-ctx.Done():
		return failureGroups{}, ctx.Err()
	}

	cached, generation := s.snapshot()
	if time.Since(cached.failuresReadAt) < maxAge {
		return cached.failures, nil
	}

	found, err := s.readFailures(ctx)
	if err != nil {
		return found, err
	}

	found.readAt = time.Now()
	s.mu.Lock()
	defer s.mu.Unlock()

	// If a user changed something during the query, the result may predate that change, so it is not cached.
	if s.generation == generation {
		s.latest.failures = found
		s.latest.failuresReadAt = time.Now()
	}

	return found, nil
}

// refreshCounts returns the cached sample if its counts are younger than maxAge. Otherwise it reads and caches the
// counts, adds chart points, and schedules the next background sample.
//
// If the read fails, it still schedules that sample, and returns the cached data together with the error. If ctx is done
// during the wait for another read, the returned sample is empty.
func (s *sampler) refreshCounts(ctx context.Context, maxAge time.Duration) (sample, error) {
	select {
	case s.countsSemaphore <- struct{}{}:
		defer func() { <-s.countsSemaphore }()
	case <-ctx.Done():
		return sample{}, ctx.Err()
	}

	cached, generation := s.snapshot()
	if time.Since(cached.countsReadAt) < maxAge {
		return cached, nil
	}

	began := time.Now()
	counts, err := s.readCounts(ctx)
	s.mu.Lock()
	defer s.mu.Unlock()
	if err == nil {
		s.latest.countsReadAt = time.Now()
		s.latest.counts = counts
		s.addChartPoints()
	}

	snapshot := s.latest.copy()

	// If a user changed something during the query, the counts may predate that change. This call still returns them,
	// but the next one must read them again.
	if s.generation != generation {
		s.latest.countsReadAt = time.Time{}
	}

	s.scheduleSample(max(s.intervals.betweenSamples, sampleDelayFactor*time.Since(began)))
	return snapshot, err
}

// snapshot returns the cached sample and its generation, which each invalidation increments. Callers compare
// the generation before and after a query, so that they do not cache an outdated result.
func (s *sampler) snapshot() (last sample, generation int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.latest.copy(), s.generation
}

// copy returns a snapshot of the sample. It can share the points, because they are never modified.
func (s sample) copy() sample {
	history := make(map[string][]chartPoint, len(s.history))
	for name, points := range s.history {
		// The sampler appends to the spare capacity, so the copy must not share that part.
		history[name] = points[:len(points):len(points)]
	}
	s.history = history
	return s
}

// addChartPoints appends the counts in s.latest to each chart whose last point is old enough, and drops expired points.
// It also deletes the charts that have had no new point for chartSpan. The caller holds s.mu.
func (s *sampler) addChartPoints() {
	maps.DeleteFunc(s.latest.history, func(_ string, points []chartPoint) bool {
		newest := points[len(points)-1]
		return s.latest.countsReadAt.Sub(newest.at) > chartSpan
	})

	for _, counts := range s.latest.counts {
		points := s.latest.history[counts.Consumer]

		// Requests can refresh the counts more often than the timer does, so limit the density of the points. The
		// minimum gap is shorter than minSampleInterval, so a request's sample that comes slightly early still adds a
		// point.
		const minGap = minSampleInterval - minCacheTTL
		if n := len(points); n > 0 && s.latest.countsReadAt.Sub(points[n-1].at) < minGap {
			continue
		}

		for len(points) > 0 && s.latest.countsReadAt.Sub(points[0].at) > chartSpan {
			points = points[1:]
		}

		s.latest.history[counts.Consumer] = append(points, chartPoint{
			at:     s.latest.countsReadAt,
			depth:  counts.Pending.N + counts.Running.N,
			oldest: counts.Oldest,
		})
	}
}

// scheduleSample cancels the pending background sample, and starts a timer that takes the next one after delay. It
// starts no timer if the last request is older than chartSpan, which ends the sampling. The caller holds s.mu.
func (s *sampler) scheduleSample(delay time.Duration) {
	if s.timer != nil {
		s.timer.Stop()
	}
	if time.Since(s.lastRequest) > chartSpan {
		return
	}

	s.timer = time.AfterFunc(delay, func() {
		ctx, cancel := context.WithTimeout(context.Background(), minSampleInterval)
		defer cancel()
		_, _ = s.refreshCounts(ctx, minCacheTTL) // a failed sample only omits a point; requests report errors
	})
}

// stop ends the background sampling until the next request.
//
// summarize calls stop, because the command "watermill-inbox stats" needs one summary and no charts.
func (s *sampler) stop() {
	s.mu.Lock()
	defer s.mu.Unlock()

	// With no recent request, scheduleSample ignores its delay: it stops the timer and starts no other. That also
	// applies to a refresh that is still running.
	s.lastRequest = time.Time{}
	s.scheduleSample(0)
}
