package telemetry

import (
	"context"
	"sync"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/metric"

	"github.com/watermill-inbox/watermill-inbox/internal/timeutil"
)

// Depth is how much is in a queue.
type Depth struct {
	Consumer  string // none: the outbox
	States    map[string]int64
	OldestAge time.Duration
}

const (
	// lookEvery is how long a look at the database is good for; one that takes long is good for longer,
	// so that looking takes at most a twentieth of the time.
	lookEvery = 5 * time.Second
	lookShare = 20
	// lookTimeout bounds one look, patience how long a collection of metrics waits for it.
	lookTimeout = 10 * time.Second
	patience    = time.Second
)

// Observe shows what look returns as the gauges "depth" and "oldest_age" of a queue, until stop is called.
// It looks only when metrics are collected, at most every few seconds and never twice at a time. While
// the database is away nothing is shown, and no collection waits for it. A nil provider is
// OpenTelemetry's global one.
func Observe(provider metric.MeterProvider, queue string, look func(context.Context) ([]Depth, error)) (stop func()) {
	m := newMeter(provider, "")
	depth, _ := m.Int64ObservableGauge(queue+"depth", metric.WithUnit("{message}"),
		metric.WithDescription("Messages that are not finished, by state. 10,000 means at least that many."))
	oldest, _ := m.Float64ObservableGauge(queue+"oldest_age", metric.WithUnit("s"),
		metric.WithDescription("How long the oldest waiting message has been due."))
	ctx, cancel := context.WithCancel(context.Background())
	w := &watch{ctx: ctx, look: look}
	// It fails only for instruments of another meter.
	registration, _ := m.RegisterCallback(func(ctx context.Context, o metric.Observer) error {
		for _, d := range w.depths(ctx) {
			var of []attribute.KeyValue
			if d.Consumer != "" {
				of = append(of, attribute.String("consumer", d.Consumer))
			}
			o.ObserveFloat64(oldest, d.OldestAge.Seconds(), metric.WithAttributes(of...))
			for state, n := range d.States {
				o.ObserveInt64(depth, n, metric.WithAttributes(append(of[:len(of):len(of)], attribute.String("state", state))...))
			}
		}
		return nil
	}, depth, oldest)
	return func() {
		_ = registration.Unregister()
		cancel()
		w.end()
	}
}

// watch remembers the last look.
type watch struct {
	ctx  context.Context // ends with the observation
	look func(context.Context) ([]Depth, error)

	mu      sync.Mutex
	known   []Depth
	until   time.Time     // when the next look is due
	looking chan struct{} // closed when the look that is under way has ended; nil: there is none
	failed  bool          // the last look
}

// depths gives what is known, after a look if that is due and does not take long.
func (w *watch) depths(ctx context.Context) []Depth {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.looking == nil && time.Now().After(w.until) && w.ctx.Err() == nil {
		w.looking = make(chan struct{})
		go w.refresh(w.looking)
	}
	if looking := w.looking; looking != nil && !w.failed {
		w.mu.Unlock()
		timeutil.Sleep(ctx, patience, looking)
		w.mu.Lock()
	}
	return w.known
}

func (w *watch) refresh(looking chan struct{}) {
	defer close(looking)
	ctx, cancel := context.WithTimeout(w.ctx, lookTimeout)
	defer cancel()
	start := time.Now()
	depths, err := w.look(ctx)
	good := max(lookEvery, lookShare*time.Since(start))
	if err != nil {
		depths, good = nil, lookEvery // what was true before may be true no longer
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.known, w.failed, w.looking = depths, err != nil, nil
	w.until = time.Now().Add(good)
}

// end waits for a look that is under way; its context has ended.
func (w *watch) end() {
	w.mu.Lock()
	looking := w.looking
	w.mu.Unlock()
	if looking != nil {
		<-looking
	}
}
