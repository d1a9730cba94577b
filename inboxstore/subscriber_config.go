package inboxstore

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"go.opentelemetry.io/otel/metric"

	"github.com/watermill-inbox/watermill-inbox/internal/observe/logline"
)

// SubscriberConfig configures a [Subscriber]. The zero value uses all defaults.
//
// On a router.Router, an unset field other than Consumer first takes its value from router.Config.Accepted, which
// includes the router's logger, MeterProvider and CloseTimeout. A wrapper around the subscriber must pass on the context
// of Subscribe for that. See docs/behavior/accepted-messages.md#where-configaccepted-applies.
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
	// message's context is canceled. A retry of a broker's message has a limit only if its subscriber
	// cancels deliveries at an ack deadline: the longer of that deadline and HandleTimeout.
	//
	// Any stored message that runs longer than HandleTimeout is logged, and shown in the console.
	//
	// Defaults to 30 minutes. See docs/behavior/accepted-messages.md#timeouts-and-redelivery.
	HandleTimeout time.Duration
	// MinRetry and MaxRetry limit the exponential backoff after a nack or an expired lease.
	//
	// They default to 1 second and 5 minutes. See docs/behavior/accepted-messages.md#timeouts-and-redelivery.
	MinRetry, MaxRetry time.Duration
	// CloseTimeout is the graceful shutdown timeout: how long messages that are being handled can
	// continue after the subscription ends. It never extends router.Config.CloseTimeout.
	//
	// Defaults to 30 seconds.
	CloseTimeout time.Duration
	// Logger receives the subscriber's log lines. Payloads are never logged.
	//
	// By default, only errors and setup warnings are logged, with [log/slog].
	Logger watermill.LoggerAdapter
	// MeterProvider receives the watermill_inbox.stored.* metrics.
	//
	// Defaults to OpenTelemetry's global provider.
	MeterProvider metric.MeterProvider
}

func (c *SubscriberConfig) setDefaults() {
	c.Workers = cmp.Or(c.Workers, 8)
	c.Batch = cmp.Or(c.Batch, 50)
	c.Poll = cmp.Or(c.Poll, time.Second)
	c.Lease = cmp.Or(c.Lease, time.Minute)
	c.HandleTimeout = cmp.Or(c.HandleTimeout, 30*time.Minute)
	c.CloseTimeout = cmp.Or(c.CloseTimeout, 30*time.Second)
	c.MinRetry = cmp.Or(c.MinRetry, time.Second)
	c.MaxRetry = cmp.Or(c.MaxRetry, 5*time.Minute)

	if c.Logger == nil {
		c.Logger = logline.Unset{}
	}
}

// validate returns all invalid settings in one error. It rejects zero for most fields, so call setDefaults first.
func (c SubscriberConfig) validate() error {
	var errs []error
	addError := func(format string, args ...any) {
		errs = append(errs, fmt.Errorf("inboxstore: SubscriberConfig."+format, args...))
	}
	if c.Consumer != "" {
		if err := checkConsumers([]Envelope{{Consumer: c.Consumer}}); err != nil {
			addError("Consumer: %w", err)
		}
	}

	if c.BatchBytes < 0 {
		addError("BatchBytes is %d; use at least 1", c.BatchBytes)
	}

	for field, n := range map[string]int{"Workers": c.Workers, "Batch": c.Batch} {
		if n < 1 || n > 10_000 {
			addError("%s is %d; use 1 to 10000", field, n)
		}
	}

	durations := []struct {
		field        string
		value, least time.Duration
	}{
		{field: "Poll", value: c.Poll, least: time.Millisecond},
		{field: "Lease", value: c.Lease, least: 100 * time.Millisecond},
		{field: "HandleTimeout", value: c.HandleTimeout, least: time.Millisecond},
		{field: "MinRetry", value: c.MinRetry, least: time.Millisecond},
		{field: "MaxRetry", value: c.MaxRetry, least: c.MinRetry},
		{field: "CloseTimeout", value: c.CloseTimeout, least: time.Millisecond},
	}
	for _, d := range durations {
		if d.value < d.least {
			addError("%s is %s; use at least %s", d.field, d.value, d.least)
		}
	}

	return errors.Join(errs...)
}
