package telemetry

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	"go.opentelemetry.io/otel/metric"
	"go.opentelemetry.io/otel/metric/noop"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil/reference"
)

// catalogue is a meter that notes every instrument as a line of the table in docs/reference/metrics.md.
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

func TestReferenceMetrics(t *testing.T) {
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
	c.attributes = "consumer, limit"
	NewThrottled(c, "")
	slices.Sort(c.lines)

	var page reference.Page
	page.Add("# Metrics and spans", "See [console and CLI](../console-and-cli.md) for the setup, and the [runbook](../monitoring/runbook.md) for alerts.")

	page.Add("## Metrics",
		"The alerts and the dashboard need `go.opentelemetry.io/otel/exporters/prometheus` v0.61 or later, with its default translation strategy. "+
			"Earlier versions can keep the dots in metric names, and the queries then match nothing.",
		"| Metric | Type | Unit | Attributes | Description |\n|---|---|---|---|---|\n"+strings.Join(c.lines, "\n"))

	page.Add(reference.Sections(reference.Parse(t, "*.go")...)...)
	page.Check(t, "../../../docs/reference/metrics.md")
}
