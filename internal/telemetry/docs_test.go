package telemetry

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"go.opentelemetry.io/otel/metric"
	"go.opentelemetry.io/otel/metric/noop"
)

// catalogue is a meter that notes every instrument as a line of the table in docs/operations/metrics.md.
type catalogue struct {
	noop.Meter
	lines      []string
	attributes string
}

type catalogues struct {
	noop.MeterProvider
	*catalogue
}

func (c catalogues) Meter(string, ...metric.MeterOption) metric.Meter { return c.catalogue }

func (c *catalogue) note(kind, name, unit, description string) {
	attributes := c.attributes
	if name == Outbox+"claim.duration" {
		attributes = ""
	}
	c.lines = append(c.lines, strings.ReplaceAll(fmt.Sprintf("| `%s` | %s | %s | %s | %s |", name, kind, strings.Trim(unit, "{}"), attributes, description), "|  |", "| |"))
}

func (c *catalogue) Int64Counter(name string, options ...metric.Int64CounterOption) (metric.Int64Counter, error) {
	cfg := metric.NewInt64CounterConfig(options...)
	c.note("counter", name, cfg.Unit(), cfg.Description())
	return noop.Int64Counter{}, nil
}

func (c *catalogue) Float64Histogram(name string, options ...metric.Float64HistogramOption) (metric.Float64Histogram, error) {
	cfg := metric.NewFloat64HistogramConfig(options...)
	c.note("histogram", name, cfg.Unit(), cfg.Description())
	return noop.Float64Histogram{}, nil
}

func (c *catalogue) Int64ObservableGauge(name string, options ...metric.Int64ObservableGaugeOption) (metric.Int64ObservableGauge, error) {
	cfg := metric.NewInt64ObservableGaugeConfig(options...)
	attributes := c.attributes
	if strings.HasSuffix(name, ".depth") {
		c.attributes = strings.TrimPrefix(attributes+", state", ", ")
	}
	c.note("gauge", name, cfg.Unit(), cfg.Description())
	c.attributes = attributes
	return noop.Int64ObservableGauge{}, nil
}

func (c *catalogue) Float64ObservableGauge(name string, options ...metric.Float64ObservableGaugeOption) (metric.Float64ObservableGauge, error) {
	cfg := metric.NewFloat64ObservableGaugeConfig(options...)
	c.note("gauge", name, cfg.Unit(), cfg.Description())
	return noop.Float64ObservableGauge{}, nil
}

// The table of metrics says what the code says.
func TestMetricsAreDocumented(t *testing.T) {
	c := catalogues{catalogue: &catalogue{attributes: "consumer"}}
	nothing := func(context.Context) ([]Depth, error) { return nil, nil }
	NewInbox(c)
	NewQueue(c, Stored, "consumer")
	Observe(c, Stored, nothing)()
	c.attributes = "topic"
	NewQueue(c, Outbox, "topic")
	c.attributes = ""
	Observe(c, Outbox, nothing)()
	NewPurged(c)
	ObservePurgeLag(c, InboxPurgeLag, nil, nil, nil)()
	ObservePurgeLag(c, OutboxPurgeLag, nil, nil, nil)()
	c.attributes = "topic"
	ObservePausedTopics(c, nil)()
	c.attributes = "group, partition, topic"
	ObserveLag(c, "", "", nil)()
	slices.Sort(c.lines)

	page, err := os.ReadFile("../../docs/operations/metrics.md")
	require.NoError(t, err)
	var documented []string
	for line := range strings.Lines(string(page)) {
		if strings.HasPrefix(line, "| `watermill_inbox.") {
			documented = append(documented, strings.TrimSpace(line))
		}
	}
	require.Equal(t, strings.Join(c.lines, "\n"), strings.Join(documented, "\n"), "docs/operations/metrics.md, in the order of names")
}
