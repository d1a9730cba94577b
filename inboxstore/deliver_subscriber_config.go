package inboxstore

import (
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"go.opentelemetry.io/otel/metric"

	"github.com/watermill-inbox/watermill-inbox/internal/logline"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// SubscriberConfig configures a [Subscriber]. The zero value uses all defaults.
type SubscriberConfig struct {
	// Consumer is the consumer whose messages are delivered. The messages are deduplicated under
	// this name, regardless of the handler's name.
	//
	// Defaults to the topic that is passed to [Subscriber.Subscribe].
	Consumer string
	// Workers is the maximum number of concurrent deliveries per subscription, from 1 to 10,000.
	// Use few workers on SQLite, which allows only one writer at a time.
	//
	// Defaults to 8.
	Workers int
	// Batch is the claim size: the maximum number of messages that one query leases, from 1 to
	// 10,000. A subscription can lease up to 2×Batch accepted messages plus 2×Batch retries at a
	// time. Other processes cannot claim those messages meanwhile.
	//
	// Defaults to 50.
	Batch int
	// BatchBytes limits the size of one claim in bytes; see
	// [outboxstore.ForwarderConfig.BatchBytes].
	//
	// Defaults to 16 MiB.
	BatchBytes int64
	// Poll is the maximum interval between polls for due messages, such as those that other
	// processes have stored without a notification. The interval is shorter while messages are
	// arriving. Subscriptions with the same store and interval share one poll.
	//
	// Defaults to 1 second.
	Poll time.Duration
	// Lease is how long a claim on a message lasts unless it is renewed. The subscriber renews it
	// after a quarter of this time. It must be at least 100 milliseconds.
	//
	// Defaults to 1 minute.
	Lease time.Duration
	// HandleTimeout limits one delivery of a message that Accept stored. When it expires, the
	// message's context is canceled. It does not apply to delayed retries of messages that came
	// from a broker.
	//
	// Defaults to 30 minutes.
	HandleTimeout time.Duration
	// MinRetry and MaxRetry set the exponential backoff after a nack. The delay starts at MinRetry
	// and doubles up to MaxRetry, with ±20% jitter, and never exceeds MaxRetry.
	//
	// They default to 1 second and 5 minutes.
	MinRetry, MaxRetry time.Duration
	// CloseTimeout is the graceful shutdown timeout: how long messages that are being handled can
	// continue after the subscription ends. It never extends router.Config.CloseTimeout.
	//
	// Defaults to 30 seconds.
	CloseTimeout time.Duration
	// Logger receives the subscriber's log lines. Payloads are never logged.
	//
	// By default, only warnings about an unsafe setup are logged, with [log/slog].
	Logger watermill.LoggerAdapter
	// MeterProvider receives the watermill_inbox.stored.* metrics.
	//
	// Defaults to OpenTelemetry's global provider.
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
		c.Logger = logline.Unset{}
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

// waiting returns the settings for delivering from the retry queue, with no handler timeout and a
// longer interval for its own polls. They can be rare because a timer wakes the subscriber for each
// retry that this process schedules.
func (c SubscriberConfig) waiting() outboxstore.ForwarderConfig {
	cfg := c.forwarder()
	cfg.Poll = 3 * c.Poll
	cfg.PublishTimeout = math.MaxInt64
	return cfg
}

// forwarder returns the settings for the outboxstore.Forwarder that a subscription reuses to claim
// and deliver stored messages. MaxRejections is very high so that the forwarder does not mark a
// nacked message as dead. The middleware around the handler counts the attempts and makes that
// decision.
func (c SubscriberConfig) forwarder() outboxstore.ForwarderConfig {
	return outboxstore.ForwarderConfig{
		Batch: c.Batch, BatchBytes: c.BatchBytes, Workers: c.Workers, Poll: c.Poll, Lease: c.Lease, PublishTimeout: c.HandleTimeout, DrainTimeout: c.CloseTimeout,
		MinRetry: c.MinRetry, MaxRetry: c.MaxRetry, MaxRejections: 1_000_000, Logger: c.Logger, MeterProvider: c.MeterProvider,
	}
}
