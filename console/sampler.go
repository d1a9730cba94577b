package console

import (
	"context"
	"maps"
	"sync"
	"time"
)

const (
	// freshFor is the shortest time for which the overview caches a result.
	freshFor = 4 * time.Second
	// sampleEvery is the shortest interval between the background queries that add chart points. To
	// limit database load, the interval is at least sampleShare times the duration of the last
	// query.
	sampleEvery = 10 * time.Second
	sampleShare = 20
	// remembered is the time span of a chart, and how long sampling continues after the last
	// request.
	remembered = time.Hour
)

// point is one data point of a consumer's charts.
type point struct {
	at     time.Time
	depth  int64
	oldest time.Duration
}

// sample holds the cached counts, chart history and failure groups.
type sample struct {
	at        time.Time
	standings []standing
	history   map[string][]point // by consumer; "" is the outbox

	failures failures
	grouped  time.Time // when the failures were read
}

// sampler caches the overview and records the chart history. It samples from the first request
// until an hour after the last. All users share it. A sample takes up to four statements, and
// loading the overview also takes one. The history is held only in the process's memory.
type sampler struct {
	pace  pace
	look  func(context.Context) ([]standing, error)
	group func(context.Context) (failures, error)

	activity *activityCache
	routers  *routersCache

	looking, grouping chan struct{} // semaphores that allow one read of each kind at a time

	mu     sync.Mutex
	last   sample
	asked  time.Time // the time of the last request
	spoilt int       // counts changes; a read that overlaps a change is not cached
	timer  *time.Timer
}

func newSampler(
	p pace,
	look func(context.Context) ([]standing, error),
	group func(context.Context) (failures, error),
) *sampler {
	return &sampler{
		pace:     p,
		look:     look,
		group:    group,
		activity: newActivityCache(),
		routers:  &routersCache{reading: make(chan struct{}, 1)},
		looking:  make(chan struct{}, 1),
		grouping: make(chan struct{}, 1),
		last:     sample{history: map[string][]point{}},
	}
}

// now returns the current sample. It queries the database if the cached counts have reached maxAge.
func (s *sampler) now(ctx context.Context, maxAge time.Duration) (sample, error) {
	s.mu.Lock()
	s.asked = time.Now()
	s.mu.Unlock()
	return s.refresh(ctx, maxAge)
}

// forget invalidates the cache, so that the next request sees a change.
func (s *sampler) forget() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.last.at = time.Time{}
	s.last.grouped = time.Time{}
	s.last.failures = failures{} // their error texts may have been erased
	s.spoilt++
}

// grouped returns the counts of dead and retrying messages by error, for all consumers and topics.
// It reuses a result that is younger than maxAge.
func (s *sampler) grouped(ctx context.Context, maxAge time.Duration) (failures, error) {
	select {
	case s.grouping <- struct{}{}:
		defer func() { <-s.grouping }()
	case <-ctx.Done():
		return failures{}, ctx.Err()
	}

	known, changes := s.known()
	if time.Since(known.grouped) < maxAge {
		return known.failures, nil
	}

	found, err := s.group(ctx)
	if err != nil {
		return found, err
	}

	found.readAt = time.Now()
	s.mu.Lock()
	defer s.mu.Unlock()

	if s.spoilt == changes {
		s.last.failures = found
		s.last.grouped = time.Now()
	}

	return found, nil
}

func (s *sampler) refresh(ctx context.Context, maxAge time.Duration) (sample, error) {
	select {
	case s.looking <- struct{}{}:
		defer func() { <-s.looking }()
	case <-ctx.Done():
		return sample{}, ctx.Err()
	}

	known, changes := s.known()
	if time.Since(known.at) < maxAge {
		return known, nil
	}

	began := time.Now()
	standings, err := s.look(ctx)
	s.mu.Lock()
	defer s.mu.Unlock()
	if err == nil {
		s.last.at = time.Now()
		s.last.standings = standings
		s.remember()
	}

	now := s.last.copy()
	if s.spoilt != changes {
		s.last.at = time.Time{}
	}

	s.schedule(max(s.pace.charts, sampleShare*time.Since(began)))
	return now, err
}

// known returns the cached sample and how often the cache has been invalidated. Callers compare
// that count before and after a query, so that they do not cache an outdated result.
func (s *sampler) known() (last sample, changes int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.last.copy(), s.spoilt
}

// copy returns a snapshot of the sample. It can share the points, because they are never modified.
func (s sample) copy() sample {
	history := make(map[string][]point, len(s.history))
	for name, points := range s.history {
		history[name] = points[:len(points):len(points)]
	}
	s.history = history
	return s
}

// remember appends a point to each chart whose last point is old enough, and drops expired points.
// The caller holds s.mu.
func (s *sampler) remember() {
	maps.DeleteFunc(s.last.history, func(_ string, points []point) bool {
		newest := points[len(points)-1]
		return s.last.at.Sub(newest.at) > remembered
	})

	for _, now := range s.last.standings {
		points := s.last.history[now.Consumer]
		if n := len(points); n > 0 && s.last.at.Sub(points[n-1].at) < sampleEvery-freshFor {
			continue
		}

		for len(points) > 0 && s.last.at.Sub(points[0].at) > remembered {
			points = points[1:]
		}

		s.last.history[now.Consumer] = append(points, point{
			at:     s.last.at,
			depth:  now.Waiting.N + now.Running.N,
			oldest: now.Oldest,
		})
	}
}

// schedule starts the timer for the next sample, unless the last request was over an hour ago. The
// caller holds s.mu.
func (s *sampler) schedule(pause time.Duration) {
	if s.timer != nil {
		s.timer.Stop()
	}
	if time.Since(s.asked) > remembered {
		return
	}

	s.timer = time.AfterFunc(pause, func() {
		ctx, cancel := context.WithTimeout(context.Background(), sampleEvery)
		defer cancel()
		_, _ = s.refresh(ctx, freshFor) // a failed sample only omits a point; requests report errors
	})
}

// stop ends the background sampling until the next request.
func (s *sampler) stop() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.asked = time.Time{}
	s.schedule(0)
}
