package telemetry

import (
	"context"
	"slices"
	"sync"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/metric"

	"github.com/watermill-inbox/watermill-inbox/internal/timeutil"
)

// OpenTelemetry reads a gauge by calling a callback during each collection. The values of the backlog gauges come
// from a database query, which can be slow or hang. The query therefore runs in the background, and the callback
// reports its cached result.

// Depth is the size and age of a queue's backlog.
//
// # Backlog gauges
//
// The attribute "state" of the depth gauges maps to the message states as follows:
//
//	Message state          | Outbox    | Stored with Accept   | Stored from a broker
//	pending or scheduled   | pending   | accepted             | waiting
//	running                | leased    | leased               | waiting
//	retrying               | pending   | waiting              | waiting
//	dead                   | dead      | dead                 | dead
//
// A message from a broker is counted only while it is in the inbox table, for example for a delayed
// retry or a replay.
//
// "depth" and "oldest_age" are cached for 5 seconds, or up to 30 if their query is repeatedly slow.
// They keep their values during a query, and are absent after it fails or times out (normally after a
// minute). Each process reports the whole backlog, so aggregate these gauges with max, not sum.
//
// The outbox gauges include paused messages, and count all topics regardless of a topic filter.
type Depth struct {
	Consumer  string // empty for the outbox
	States    map[string]int64
	OldestAge time.Duration
	Paused    bool // only for a consumer
}

const (
	// A query result is cached for cacheFactor times the query's duration, within these limits. The
	// duration is the shorter of the last two, because a single slow query has usually only waited
	// for a lock or a connection.
	minCached   = 5 * time.Second
	maxCached   = 30 * time.Second
	cacheFactor = 20
	// maxQueryWait limits how long a metrics collection waits for a query.
	maxQueryWait = time.Second
)

// Observe reports the result of query as the "depth" and "oldest_age" gauges until stop is called. queue is the prefix
// of their names, [Outbox] or [Stored]. For Stored, it also reports which consumers are paused. A nil provider means
// OpenTelemetry's global provider.
//
// It calls query only when metrics are collected, at most every few seconds, and never concurrently. After query
// fails, the gauges have no values until a later call succeeds. Until then, a collection does not wait for query, so
// an outage does not slow it down.
//
// stop cancels a running query, and waits for it to return.
func Observe(provider metric.MeterProvider, queue string, query func(context.Context) ([]Depth, error)) (stop func()) {
	const noLabel = ""
	m := newMeter(provider, noLabel)
	depth, _ := m.Int64ObservableGauge(queue+"depth", metric.WithUnit("{message}"),
		metric.WithDescription("Unfinished and dead messages, by state. Counting is capped, so a value near or above 10,000 is a lower bound."))
	oldest, _ := m.Float64ObservableGauge(queue+"oldest_age", metric.WithUnit("s"),
		metric.WithDescription("How long the oldest unclaimed message has been due, or 0 if no unclaimed message is due. Retries that are due are included."))

	instruments := []metric.Observable{depth, oldest}
	// Only the inbox reports pauses here. The outbox pauses topics, which ObservePausedTopics reports.
	var paused metric.Int64ObservableGauge
	if queue == Stored {
		paused, _ = m.Int64ObservableGauge("watermill_inbox.paused", metric.WithUnit("{consumer}"),
			metric.WithDescription("1 if the consumer is paused, and 0 otherwise."))
		instruments = append(instruments, paused)
	}

	ctx, cancel := context.WithCancel(context.Background())
	cache := &queryCache[[]Depth]{ctx: ctx, query: query}

	// The error is ignored: RegisterCallback fails only for instruments that another meter created.
	registration, _ := m.RegisterCallback(func(ctx context.Context, o metric.Observer) error {
		for _, d := range cache.getOrRefresh(ctx) {
			var attributes []attribute.KeyValue
			if d.Consumer != "" {
				attributes = append(attributes, attribute.String("consumer", d.Consumer))
			}

			o.ObserveFloat64(oldest, d.OldestAge.Seconds(), m.attributes(attributes...))

			if paused != nil {
				var value int64
				if d.Paused {
					value = 1
				}
				o.ObserveInt64(paused, value, m.attributes(attributes...))
			}

			for state, n := range d.States {
				withState := append(slices.Clip(attributes), attribute.String("state", state))
				o.ObserveInt64(depth, n, m.attributes(withState...))
			}
		}

		return nil
	}, instruments...)

	return func() {
		_ = registration.Unregister()
		cancel()
		cache.waitForQuery()
	}
}

// queryCache caches the result of a gauge's last database query.
type queryCache[T any] struct {
	ctx     context.Context // canceled when the observation stops
	query   func(context.Context) (T, error)
	timeout timeutil.Timeout

	mu              sync.Mutex
	result          T             // zero before the first query has ended, and after a failure
	expires         time.Time     // when the cached result expires
	queryDone       chan struct{} // closed when the running query ends; nil if none is running
	lastQueryFailed bool
	lastDuration    time.Duration
}

// getOrRefresh returns the cached result, and starts a query if that result has expired. It waits up to a
// second for a running query, unless the previous query failed.
func (c *queryCache[T]) getOrRefresh(ctx context.Context) T {
	c.mu.Lock()
	defer c.mu.Unlock()

	needsQuery := c.queryDone == nil && time.Now().After(c.expires)
	if needsQuery && c.ctx.Err() == nil {
		c.queryDone = make(chan struct{})
		go c.refresh(c.queryDone)
	}

	// The lock is released for the wait, because the query needs it to store its result.
	if queryDone := c.queryDone; queryDone != nil && !c.lastQueryFailed {
		c.mu.Unlock()
		timeutil.Sleep(ctx, maxQueryWait, queryDone)
		c.mu.Lock()
	}

	return c.result
}

// refresh runs one query, stores its result, and then closes queryDone.
func (c *queryCache[T]) refresh(queryDone chan struct{}) {
	defer close(queryDone)

	ctx, done := c.timeout.Start(c.ctx)
	start := time.Now()
	result, err := c.query(ctx)
	took := time.Since(start)
	done()

	c.mu.Lock()
	defer c.mu.Unlock()

	// A slow query is cached for longer, which limits its load on the database. c.lastDuration is still the duration of
	// the previous query; see cacheFactor.
	usualDuration := min(took, c.lastDuration)
	cacheFor := min(max(minCached, cacheFactor*usualDuration), maxCached)
	if err != nil {
		// A stale result would hide the outage.
		var none T
		result = none
		cacheFor = minCached
	}

	c.result = result
	c.lastQueryFailed = err != nil
	c.queryDone = nil
	c.lastDuration = took
	c.expires = time.Now().Add(cacheFor)
}

// waitForQuery waits for the running query, if any. The caller has already canceled the query's context.
func (c *queryCache[T]) waitForQuery() {
	c.mu.Lock()
	queryDone := c.queryDone
	c.mu.Unlock()

	if queryDone != nil {
		<-queryDone
	}
}
