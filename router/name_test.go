package router_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/metric/noop"
	sdkmetric "go.opentelemetry.io/otel/sdk/metric"
	"go.opentelemetry.io/otel/sdk/metric/metricdata"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/testlog"
	"github.com/watermill-inbox/watermill-inbox/router"
)

func TestNameLabelsEveryMetricAndLogLine(t *testing.T) {
	for _, c := range []struct {
		test     string
		name     string // Config.Name
		want     string // the label
		global   bool   // the router uses the global meter provider
		separate bool   // the background workers have separate loggers and providers
	}{
		{test: "no name"},
		{test: "only spaces", name: " "},
		{test: "name", name: " eu ", want: "eu"},
		{test: "global provider", name: "eu", want: "eu", global: true},
		{test: "separate loggers and providers", name: "eu", want: "eu", separate: true},
	} {
		t.Run(c.test, func(t *testing.T) {
			reader := sdkmetric.NewManualReader()
			workerLog := testlog.New()
			provider := sdkmetric.NewMeterProvider(sdkmetric.WithReader(reader))

			if c.global {
				// The first provider that is set also receives the instruments of earlier tests.
				otel.SetMeterProvider(noop.NewMeterProvider())
				otel.SetMeterProvider(provider)
				t.Cleanup(func() { otel.SetMeterProvider(noop.NewMeterProvider()) })
			}

			b := newBench(t, func(cfg *router.Config) {
				cfg.Name = c.name
				cfg.Retention.Every = 10 * time.Millisecond
				cfg.Retry.Pauses = []time.Duration{time.Millisecond}
				cfg.Retry.Aside = router.On
				cfg.Accepted.Poll = 10 * time.Millisecond
				cfg.Publisher = topicRejectingPublisher{Publisher: cfg.Publisher, topic: "refused"}

				if !c.global {
					cfg.MeterProvider = provider
				}

				if c.separate {
					cfg.Forwarder.MeterProvider = provider
					cfg.Accepted.MeterProvider = provider
					cfg.Forwarder.Logger = workerLog
					cfg.Accepted.Logger = workerLog
				}
			})

			failed := false
			b.AddHandler("billing", "in", b.subscriber(), "refused", nil,
				func(*message.Message) ([]*message.Message, error) {
					if !failed {
						failed = true
						return nil, errors.New("first delivery")
					}
					return []*message.Message{message.NewMessage("out", nil)}, nil
				})

			stop := testutil.Run(t, b)
			b.publish(t, "in", "1")

			var all map[string][]dataPoint
			require.EventuallyWithT(t, func(t *assert.CollectT) {
				all = collectPoints(t, reader)
				for _, name := range []string{
					"handled",
					"commit.duration",
					"purged",
					"purge_lag",
					"outbox.purge_lag",
					"stored.published",
					"stored.depth",
					"stored.oldest_age",
					"outbox.unclassified",
					"outbox.claim.duration",
					"outbox.purged",
					"outbox.depth",
					"outbox.oldest_age",
				} {
					assert.NotEmpty(t, all["watermill_inbox."+name], name)
				}

				assert.Contains(t, b.log.String()+workerLog.String(), errRefusedTopic.Error())
			}, longTimeout, 10*time.Millisecond)

			stop()

			for name, points := range all {
				for _, p := range points {
					require.Equal(t, c.want != "", p.attributes.HasValue("router"), name)
					require.Equal(t, c.want, p.get("router"), name)
				}
			}

			require.Equal(t, c.separate, workerLog.String() != "")

			for line := range strings.Lines(strings.TrimSpace(b.log.String() + "\n" + workerLog.String())) {
				if c.want == "" {
					require.NotContains(t, line, " router=")
				} else {
					require.Contains(t, strings.Fields(line), "router="+c.want)
				}
			}
		})
	}
}

func TestNamedRoutersReportSeparateGauges(t *testing.T) {
	reader := sdkmetric.NewManualReader()
	provider := sdkmetric.NewMeterProvider(sdkmetric.WithReader(reader))
	benches := map[string]*bench{}
	for name, ids := range map[string][]string{"a": {"1"}, "b": {"1", "2"}} {
		b := newBench(t, func(c *router.Config) {
			c.Name = name
			c.MeterProvider = provider
			c.Publisher = nil
		})

		b.AddConsumerHandler("billing", "in", b.subscriber(), doNothing)
		for _, id := range ids {
			require.NoError(t, b.cfg.UnitOfWork.Do(t.Context(), func(ctx context.Context) error {
				return b.outbox.Stage(ctx, "out", message.NewMessage(id, nil))
			}))
		}

		testutil.Run(t, b)
		benches[name] = b
	}

	expect := func(gauge, state string, want map[string]int64) {
		t.Helper()
		testutil.EventuallyEqual(t, "each router's value of "+gauge, want, func() map[string]int64 {
			got := map[string]int64{}
			for _, p := range collectPoints(t, reader)[gauge] {
				if p.get("state") == state {
					got[p.get("router")] = p.value
				}
			}
			return got
		})
	}

	expect("watermill_inbox.outbox.depth", "pending", map[string]int64{"a": 1, "b": 2})
	expect("watermill_inbox.stored.depth", "dead", map[string]int64{"a": 0, "b": 0})

	require.NoError(t, benches["a"].Close())
	expect("watermill_inbox.outbox.depth", "pending", map[string]int64{"b": 2})
}

func TestInvalidNameIsRejected(t *testing.T) {
	for name, c := range map[string]struct{ name, want string }{
		"invalid UTF-8": {name: "\xff", want: "Name is not valid UTF-8"},
		"too long":      {name: strings.Repeat("n", 128), want: "Name has 128 bytes, at most 127"},
	} {
		t.Run(name, func(t *testing.T) {
			b := prepareBench(t, func(cfg *router.Config) { cfg.Name = c.name })
			_, err := router.New(b.cfg, nil)
			require.ErrorContains(t, err, c.want)
		})
	}
}

var errRefusedTopic = errors.New("the topic is refused")

type topicRejectingPublisher struct {
	message.Publisher
	topic string
}

func (p topicRejectingPublisher) Publish(topic string, messages ...*message.Message) error {
	if topic == p.topic {
		return errRefusedTopic
	}
	return p.Publisher.Publish(topic, messages...)
}

// dataPoint is a data point of a metric. Only integer gauges have a value.
type dataPoint struct {
	attributes attribute.Set
	value      int64
}

func (p dataPoint) get(key attribute.Key) string {
	value, _ := p.attributes.Value(key)
	return value.AsString()
}

// collectPoints returns the data points of every metric, by metric name.
func collectPoints(t assert.TestingT, reader *sdkmetric.ManualReader) map[string][]dataPoint {
	var all metricdata.ResourceMetrics
	assert.NoError(t, reader.Collect(context.Background(), &all))

	points := map[string][]dataPoint{}
	for _, scope := range all.ScopeMetrics {
		for _, m := range scope.Metrics {
			add := func(attributes attribute.Set, value int64) {
				points[m.Name] = append(points[m.Name], dataPoint{attributes: attributes, value: value})
			}
			switch data := m.Data.(type) {
			case metricdata.Gauge[int64]:
				for _, p := range data.DataPoints {
					add(p.Attributes, p.Value)
				}
			case metricdata.Gauge[float64]:
				for _, p := range data.DataPoints {
					add(p.Attributes, 0)
				}
			case metricdata.Sum[int64]:
				for _, p := range data.DataPoints {
					add(p.Attributes, 0)
				}
			case metricdata.Histogram[float64]:
				for _, p := range data.DataPoints {
					add(p.Attributes, 0)
				}
			default:
				assert.Failf(t, "unknown metric type", "%s is %T", m.Name, data)
			}
		}
	}

	return points
}
