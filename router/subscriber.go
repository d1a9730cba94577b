package router

import (
	"fmt"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/transport"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// SubscriberConfig overrides the router's settings for one subscriber. Zero fields use the router's settings.
// The functions must be pure and safe for concurrent use.
type SubscriberConfig struct {
	// Consumer is the name under which messages are deduplicated. It must be unique among all services that share the tables.
	// Keep it across releases: a renamed consumer handles redeliveries again. Default: the handler's name, prefixed by Config.Service.
	Consumer string
	// MessageID returns the message's id. Default: its UUID.
	MessageID func(*message.Message) string
	// IdempotencyKey returns a business key that also deduplicates the message, or "", and the tenant that scopes it. Default: none.
	IdempotencyKey func(*message.Message) (tenant, key string)
	// Redelivered reports whether the broker has delivered the message before. Such a message is looked up before its
	// transaction, which skips a duplicate in one round trip. It is a hint and changes no outcome.
	// Default: the subscriber's Redelivered method, or else the mark of watermill-amqp/v3.
	Redelivered func(*message.Message) bool
	// Joiner runs the handler in the subscriber's transaction, such as wmsqluow.Joiner for watermill-sql. The subscriber commits it.
	// Default: none, and each delivery has a new transaction, even if its context carries one.
	Joiner uow.Joiner
	// Mode selects how the handler runs. Default: Transactional.
	Mode Mode
	// Batch is the maximum number of messages that share a transaction, up to 1,000. Use it for handlers whose effects are
	// all in the database; see [middleware.Shared]. A subscriber of package rabbitmq raises its in-flight limit to match;
	// others need [Parallel]. Default: 1.
	Batch int
	// Lease is how long a message stays reserved in Leased mode without a heartbeat. It is renewed after a quarter of that time.
	// At least 100 ms. Default: 1 min.
	Lease time.Duration
	// Retry overrides the router's retry settings field by field. Pauses and MaxAttempts are overridden together.
	Retry Retry
	// Ordered states whether the subscriber delivers messages in order, and overrides Config.Retry.Aside.
	// With On, a failed message is held during its backoff, and the messages behind it wait.
	// With Off, it waits in the inbox and others pass.
	// Default: Auto, which infers the ordering from the subscriber. The router logs the result at startup.
	Ordered Switch
	// OrderingKey returns the key within which the subscriber delivers messages one at a time, or "". A failed message then
	// waits in the inbox, and later messages of its key wait behind it. This costs one lookup per message. Default: none.
	OrderingKey func(*message.Message) string
	// EnableInbox and EnableOutbox override the router's settings. Default: Auto, the router's setting.
	EnableInbox, EnableOutbox Switch
	// EnableAccepted lets the handler receive accepted messages, retries and replays from the inbox. Default: Auto, the router's setting.
	EnableAccepted Switch
}

// Mode selects how a handler runs.
type Mode int

const (
	// Transactional commits the handler's writes, the inbox row and the outgoing messages atomically: exactly one effect.
	Transactional Mode = iota
	// Leased runs the handler at least once, under a lease and without a transaction. Use it for external effects,
	// such as calls to a remote service; see [middleware.Leased].
	Leased
)

// String returns the name of the mode.
func (m Mode) String() string {
	switch m {
	case Transactional:
		return "transactional"
	case Leased:
		return "leased"
	}
	return fmt.Sprintf("Mode(%d)", int(m))
}

// Configure attaches settings to a subscriber. They apply wherever it is used, including Watermill's cqrs processors.
// If calls are nested, the outermost replaces all settings of the others.
// Put your own wrappers inside it, so that its settings are checked before any handler starts.
func Configure(subscriber message.Subscriber, cfg SubscriberConfig) message.Subscriber {
	if cfg.Batch > 1 {
		subscriber = forBatches(subscriber, 2*min(cfg.Batch, inboxstore.MaxBatch))
	}
	return configure(subscriber, func(spec *handlerSpec) {
		if !spec.configured {
			spec.cfg, spec.configured = cfg, true
		}
	})
}

// Parallel lets a handler process n messages concurrently under one consumer name. Messages lose their order.
// n must be at least 1. Parallel can be used inside or outside [Configure].
//
// It subscribes n times, so the subscriptions of a topic must compete for its messages, as those of a RabbitMQ queue do.
// A subscriber of package rabbitmq subscribes once, with n messages in flight. With watermill-amqp, leave
// Consume.Qos.PrefetchCount at 1, or messages wait in one subscription while another is idle.
//
// Do not use it where every subscription receives every message, as with core NATS or Kafka without a consumer group.
// GoChannel is rejected at startup. The subscriptions of a watermill-sql consumer group wait for each other.
func Parallel(subscriber message.Subscriber, n int) message.Subscriber {
	switch s := subscriber.(type) {
	case nil:
		return nil // reported at startup
	case *configured:
		return configure(Parallel(s.Subscriber, n), s.describe)
	}
	merged, err := transport.Parallel(subscriber, n)
	return configure(merged, func(spec *handlerSpec) { spec.parallelErr = err })
}

// forBatches raises the in-flight limit of a subscriber, so that batches of the given size can fill.
func forBatches(subscriber message.Subscriber, size int) message.Subscriber {
	if c, ok := subscriber.(*configured); ok {
		return configure(forBatches(c.Subscriber, size), c.describe)
	}
	return transport.ForBatches(subscriber, size)
}
