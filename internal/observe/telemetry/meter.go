// Package telemetry defines the library's metrics and their OpenTelemetry instruments. Attribute
// sets are created once per consumer or topic. Without a meter provider, a measurement costs a few
// nanoseconds and does not read the clock.
//
// make docs copies the comment sections that have a heading to docs/reference/metrics.md.
package telemetry

import (
	"context"
	"slices"
	"sync"
	"time"

	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/metric"

	"github.com/watermill-inbox/watermill-inbox/internal/introspect"
)

// Scope is the library's OpenTelemetry instrumentation scope.
var Scope = introspect.ModulePath

// buckets are the histogram boundaries in seconds. They range from a fast commit to a day of lag.
var buckets = []float64{0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10, 30, 60, 300, 1800, 7200, 86400}

// meter creates instruments that share one attribute, whose name (such as "consumer") is in label.
type meter struct {
	metric.Meter
	label            string
	routerAttributes []attribute.KeyValue  // the router's name, if the provider comes from WithRouter
	counters         []metric.Int64Counter // optionsFor starts their series at 0
	durations        []Duration            // Timed asks whether any of them is recorded
	optionsByValue   sync.Map              // value of the label → *attributeOptions

	maxLabelValues int        // the maximum number of values of the label, besides otherTopics; 0 means unlimited
	addMu          sync.Mutex // guards valueCount, and additions to optionsByValue
	valueCount     int        // how many values of the label have separate series; counted only with a limit
}

// maxTopics limits the topics that have separate series, because a topic's name can contain an ID.
//
// # Many topics
//
// A forwarder's first 500 topics have separate series. Later topics share the topic "(other)".
const (
	maxTopics   = 500
	otherTopics = "(other)"
)

// attributeOptions holds the prebuilt OpenTelemetry attribute options for one consumer or topic.
type attributeOptions struct {
	add    []metric.AddOption
	record []metric.RecordOption
}

// newMeter returns a meter of provider. A nil provider means OpenTelemetry's global provider. label is the name of
// the attribute that distinguishes the series, such as "consumer", or "" if there is none. If provider comes from
// [WithRouter], every measurement also gets the router's name.
func newMeter(provider metric.MeterProvider, label string) *meter {
	m := &meter{Meter: orGlobal(provider).Meter(Scope), label: label}
	if named, ok := provider.(routerProvider); ok {
		m.routerAttributes = []attribute.KeyValue{attribute.String("router", named.name)}
	}

	return m
}

// orGlobal returns provider, or OpenTelemetry's global provider if it is nil.
func orGlobal(provider metric.MeterProvider) metric.MeterProvider {
	if provider == nil {
		return otel.GetMeterProvider()
	}
	return provider
}

// attributes returns the option that sets the given attributes and the router's name, if any.
func (m *meter) attributes(extra ...attribute.KeyValue) metric.MeasurementOption {
	return metric.WithAttributeSet(attribute.NewSet(slices.Concat(m.routerAttributes, extra)...))
}

// Creating an instrument fails only for an invalid name, and still returns a usable instrument, so
// the errors below are ignored.

// newCounter creates a counter, and registers it so that optionsFor starts its series at 0.
func (m *meter) newCounter(name, unit, description string) Counter {
	instrument, _ := m.Int64Counter(name, metric.WithUnit(unit), metric.WithDescription(description))
	m.counters = append(m.counters, instrument)
	return Counter{meter: m, instrument: instrument, enabled: instrument.Enabled}
}

// newDuration creates a histogram, and registers it so that Timed considers it.
func (m *meter) newDuration(name, description string) Duration {
	instrument, _ := m.Float64Histogram(name,
		metric.WithUnit("s"),
		metric.WithDescription(description),
		metric.WithExplicitBucketBoundaries(buckets...),
	)

	d := Duration{meter: m, instrument: instrument, enabled: instrument.Enabled}
	m.durations = append(m.durations, d)
	return d
}

// optionsFor returns the attribute options for value, the name of a consumer or topic, and caches them on first use.
// For an empty value, the options lack the meter's label. Once m.maxLabelValues values have separate series, all
// further values share the options of otherTopics.
//
// For a new non-empty value, optionsFor also adds 0 to every counter. Without that, a series would start at 1, and a
// rate query would miss the first event.
func (m *meter) optionsFor(value string) *attributeOptions {
	if known, ok := m.optionsByValue.Load(value); ok {
		return known.(*attributeOptions)
	}

	m.addMu.Lock()
	defer m.addMu.Unlock()

	// A concurrent call may have added the value meanwhile, and it must count only once toward the limit.
	_, added := m.optionsByValue.Load(value)
	if !added && value != "" && m.maxLabelValues > 0 {
		if m.valueCount == m.maxLabelValues {
			value = otherTopics
		} else {
			m.valueCount++
		}
	}

	// The options exist if a concurrent call has added them, or if value is now otherTopics and that was used before.
	if known, ok := m.optionsByValue.Load(value); ok {
		return known.(*attributeOptions)
	}

	set := m.attributes()
	if value != "" {
		set = m.attributes(attribute.String(m.label, value))
		for _, counter := range m.counters {
			counter.Add(context.Background(), 0, set)
		}
	}

	created := &attributeOptions{
		add:    []metric.AddOption{set},
		record: []metric.RecordOption{set},
	}
	m.optionsByValue.Store(value, created)
	return created
}

// Announce initializes the counters of a consumer or topic to 0.
//
// # Initial values
//
// A consumer's counters start at 0 when it subscribes. A topic's counters appear with its first
// message.
func (m *meter) Announce(value string) { m.optionsFor(value) }

// Timed reports whether any of the meter's histograms is recorded.
func (m *meter) Timed(ctx context.Context) bool {
	return slices.ContainsFunc(m.durations, func(d Duration) bool { return d.enabled(ctx) })
}

// Now returns the current time if any histogram is recorded, and the zero time otherwise.
//
// Pass the result to [Duration.Since]. A delivery then does not read the clock while metrics are off.
func (m *meter) Now(ctx context.Context) time.Time {
	if m.Timed(ctx) {
		return time.Now()
	}
	return time.Time{}
}

// Counter counts events of a consumer or topic.
type Counter struct {
	meter      *meter
	instrument metric.Int64Counter
	enabled    func(context.Context) bool
	listener   Listener
}

// A Listener receives the arguments of [Counter.Add], even if no meter provider records them.
//
// The activity counts that the console shows are collected this way, so they work without OpenTelemetry.
type Listener func(n int64, labelValue string)

// Listen sets the counter's listener. Call it before the counter is used.
func (c *Counter) Listen(l Listener) { c.listener = l }

// Add counts n events, and passes them to the listener, if any. labelValue names their consumer or topic.
func (c Counter) Add(ctx context.Context, n int64, labelValue string) {
	if c.listener != nil {
		c.listener(n, labelValue)
	}
	if c.enabled(ctx) {
		c.instrument.Add(ctx, n, c.meter.optionsFor(labelValue).add...)
	}
}

// Duration is a histogram of durations, per consumer or topic.
type Duration struct {
	meter      *meter
	instrument metric.Float64Histogram
	enabled    func(context.Context) bool
}

// Since records the time elapsed since start for the consumer or topic that labelValue names. It returns the current
// time, as the start of the next measurement. A zero start, which meter.Now returns while metrics are off, records
// nothing and is returned unchanged.
func (d Duration) Since(ctx context.Context, start time.Time, labelValue string) time.Time {
	if start.IsZero() {
		return start
	}

	now := time.Now()
	if d.enabled(ctx) {
		d.instrument.Record(ctx, max(0, now.Sub(start).Seconds()), d.meter.optionsFor(labelValue).record...)
	}

	return now
}
