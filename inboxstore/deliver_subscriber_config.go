package inboxstore

import (
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"go.opentelemetry.io/otel/metric"

	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// SubscriberConfig configures a subscriber. The zero value has every default.
type SubscriberConfig struct {
	// Consumer is the consumer whose messages are delivered; see [Subscriber.Subscribe]. They are handled under this name,
	// whatever the handler's name is. Default: the topic is the consumer's name.
	Consumer string
	// Workers is how many messages of a subscription are delivered at a time, 1 to 10,000. On SQLite,
	// where one transaction writes at a time, few are best. Default: 8.
	Workers int
	// Batch is how many messages one claim leases, 1 to 10,000; a subscription holds up to two
	// batches at a time, which other processes do not get then. Default: 50.
	Batch int
	// BatchBytes limits the size of one claim, as [outboxstore.ForwarderConfig.BatchBytes] does. Default: 16 MiB.
	BatchBytes int64
	// Poll is the longest time between two looks for messages that other processes accepted; it is
	// less while messages come. Default: 1 s.
	Poll time.Duration
	// Lease is how long messages are held without a sign of life; renewed after a quarter. At least
	// 100 ms; default: 1 min.
	Lease time.Duration
	// HandleTimeout limits a delivery of an accepted message: its context ends, and the delivery counts as failed.
	// It does not apply to a broker's message, whose first delivery has no such limit. Default: 30 min.
	HandleTimeout time.Duration
	// MinRetry and MaxRetry bound the delay after a message was nacked, which doubles. Default: 1 s
	// and 5 min.
	MinRetry, MaxRetry time.Duration
	// CloseTimeout is how long messages that are being handled when the subscription ends may go on.
	// Default: 30 s.
	CloseTimeout time.Duration
	// Logger takes what an operator should know. It never gets payloads. Default: none.
	Logger watermill.LoggerAdapter
	// MeterProvider takes the metrics, watermill_inbox.stored.*. Default: OpenTelemetry's global one.
	MeterProvider metric.MeterProvider
}

func (c *SubscriberConfig) setDefaults() {
	if c.Workers == 0 {
		c.Workers = 8
	}
	if c.Batch == 0 {
		c.Batch = 50
	}
	for field, value := range map[*time.Duration]time.Duration{
		&c.Poll: time.Second, &c.Lease: time.Minute, &c.HandleTimeout: 30 * time.Minute, &c.CloseTimeout: 30 * time.Second,
		&c.MinRetry: time.Second, &c.MaxRetry: 5 * time.Minute,
	} {
		if *field == 0 {
			*field = value
		}
	}
	if c.Logger == nil {
		c.Logger = watermill.NopLogger{}
	}
}

func (c SubscriberConfig) validate() error {
	var errs []error
	fault := func(format string, args ...any) {
		errs = append(errs, fmt.Errorf("inboxstore: SubscriberConfig."+format, args...))
	}
	if c.Consumer != "" {
		if err := checkConsumers([]Envelope{{Consumer: c.Consumer}}); err != nil {
			fault("Consumer: %w", err)
		}
	}
	if c.BatchBytes < 0 {
		fault("BatchBytes is %d; use at least 1", c.BatchBytes)
	}
	for field, n := range map[string]int{"Workers": c.Workers, "Batch": c.Batch} {
		if n < 1 || n > 10_000 {
			fault("%s is %d; use 1 to 10000", field, n)
		}
	}
	for _, d := range []struct {
		field        string
		value, least time.Duration
	}{
		{"Poll", c.Poll, time.Millisecond}, {"Lease", c.Lease, 100 * time.Millisecond}, {"HandleTimeout", c.HandleTimeout, time.Millisecond},
		{"MinRetry", c.MinRetry, time.Millisecond}, {"MaxRetry", c.MaxRetry, c.MinRetry}, {"CloseTimeout", c.CloseTimeout, time.Millisecond},
	} {
		if d.value < d.least {
			fault("%s is %s; use at least %s", d.field, d.value, d.least)
		}
	}
	return errors.Join(errs...)
}

// waiting are the settings for failed messages that wait for their next try. This process knows when its own are due, and looks for
// those of others less often: an idle consumer costs little more than without.
func (c SubscriberConfig) waiting() outboxstore.ForwarderConfig {
	cfg := c.forwarder()
	cfg.Poll = 3 * c.Poll
	cfg.PublishTimeout = math.MaxInt64
	return cfg
}

// forwarder is what the machinery of the outbox is told. No number of nacks makes a message dead
// there: the attempts are counted around the handler.
func (c SubscriberConfig) forwarder() outboxstore.ForwarderConfig {
	return outboxstore.ForwarderConfig{
		Batch: c.Batch, BatchBytes: c.BatchBytes, Workers: c.Workers, Poll: c.Poll, Lease: c.Lease, PublishTimeout: c.HandleTimeout, DrainTimeout: c.CloseTimeout,
		MinRetry: c.MinRetry, MaxRetry: c.MaxRetry, MaxRejections: 1_000_000, Logger: c.Logger, MeterProvider: c.MeterProvider,
	}
}
