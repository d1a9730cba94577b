package router

import (
	"cmp"
	"context"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"
	"go.opentelemetry.io/otel/metric"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// Inbox is the inbox store of a router: *inboxstore.Store or *inboxstore.Memory.
//
// The router also needs methods outside this interface, such as Postpone. A wrapper that leaves keys and payloads unchanged
// makes them available by returning the store from a method named Unwrap. The router warns at startup if they are missing.
type Inbox interface {
	middleware.BatchStore
	middleware.LeaseStore
	middleware.Seer
	middleware.FailureStore
	UnitOfWork() *uow.UnitOfWork
	Validate() error
	Check(ctx context.Context) error
	Purge(ctx context.Context, keep inboxstore.Retention, limit int) (int64, error)
	Observe(provider metric.MeterProvider, consumers func() []string) (stop func())
}

// Outbox is what the router needs of an outbox store: *outboxstore.Store or *outboxstore.Memory.
type Outbox interface {
	middleware.Collector
	outboxstore.Source
	UnitOfWork() *uow.UnitOfWork
	Validate() error
	Check(ctx context.Context) error
	Purge(ctx context.Context, policy outboxstore.PurgePolicy) (int64, error)
	Observe(provider metric.MeterProvider) (stop func())
}

// Config configures a router. Only one of Inbox, Outbox and UnitOfWork is required.
type Config struct {
	// UnitOfWork is the transaction in which every handler runs. Default: that on which Inbox and Outbox were made.
	UnitOfWork *uow.UnitOfWork
	// Inbox remembers what was handled, on the same unit of work. Default: none, messages are not
	// deduplicated.
	Inbox Inbox
	// Outbox keeps outgoing messages until they are published, on the same unit of work. Default:
	// none, Watermill publishes what handlers return after the commit, which those with an inbox need AcceptOutputLoss for.
	Outbox Outbox
	// Publisher is where this router's forwarder publishes the outbox, also what other processes have staged: services with different brokers need outbox
	// tables of their own. When it returns nil the
	// broker must have the message: with watermill-amqp set Publish.ConfirmDelivery. It is the
	// caller's to close. Default: none, another process forwards.
	Publisher message.Publisher

	// Service is the name of this service where several have one database: it goes before the handlers' names in those of their
	// consumers, which must be unique among all that share the tables. It may be set at any time: what consumers of the bare names
	// had handled until the first start with it counts. Default: none, a consumer has its handler's name.
	Service string
	// NewService says that this service has never run on these tables without its name: consumers of the bare names are another's,
	// and what they have handled does not count.
	NewService bool

	// EnableInbox and EnableOutbox are the defaults for all subscribers. Default: Auto, which is
	// on for every transport but the in-process GoChannel.
	EnableInbox, EnableOutbox Switch
	// EnableAccepted lets every handler with an inbox get, beside its broker's messages, those that
	// its consumer's inbox has accepted and dead ones that are replayed. Default: Auto, which is on.
	EnableAccepted Switch
	// Accepted says how they are delivered. Poll is 5 s by default, CloseTimeout, Logger and
	// MeterProvider are the router's.
	Accepted inboxstore.SubscriberConfig
	// AcceptOutputLoss lets a handler with an inbox and a publisher, but no outbox, start: a crash
	// between its commit and its publication loses what it returned. Default: the router refuses.
	AcceptOutputLoss bool

	// Retry is the policy for failed handlers.
	Retry Retry
	// DeadLetter is a topic for messages whose delivery has failed. Default: none; a message whose
	// deliveries fail Retry.MaxAttempts times is kept as a dead inbox row.
	DeadLetter DeadLetter
	// Retention says how long rows are kept.
	Retention Retention
	// Forwarder configures the forwarder that runs with the router when Publisher is set.
	Forwarder outboxstore.ForwarderConfig

	// CloseTimeout is how long handlers that have begun may go on when the router closes, and
	// after them the forwarder. Default: 30 s.
	CloseTimeout time.Duration
	// MeterProvider takes the metrics. Default: OpenTelemetry's global one.
	MeterProvider metric.MeterProvider
}

// DeadLetter is where messages go that failed for good, by Watermill's poison queue middleware.
type DeadLetter struct {
	// Topic and Publisher go together. The message is published directly, then acknowledged: the outbox's
	// own publisher, which needs a transaction, does not fit.
	Topic     string
	Publisher message.Publisher
}

// Retention says how long rows are kept, by the database's clock. Here 0 is the default, other than in [inboxstore.Retention] and
// [outboxstore.PurgePolicy], where it keeps rows for ever.
type Retention struct {
	// Processed is how long a redelivery is recognised. 0 means 7 days, negative for ever.
	Processed time.Duration
	// Stored is how long accepted messages are kept with their payload once they are handled. 0 means 24 h, negative for ever.
	Stored time.Duration
	// Forwarded is how long published outbox rows are kept. 0 means 24 h, negative for ever.
	Forwarded time.Duration
	// Dead is how long dead rows are kept, in the inbox and in the outbox. 0 means 30 days, negative for ever.
	Dead time.Duration
	// Every is the time between two purges, and from the start to the first. 0 means 5 min, negative is refused.
	Every time.Duration
	// Chunk is how many rows one statement deletes. 0 means 1,000, negative is refused.
	Chunk int
}

func (c *Config) setDefaults(logger watermill.LoggerAdapter) {
	if c.UnitOfWork == nil && c.Inbox != nil {
		c.UnitOfWork = c.Inbox.UnitOfWork()
	}
	if c.UnitOfWork == nil && c.Outbox != nil {
		c.UnitOfWork = c.Outbox.UnitOfWork()
	}
	c.CloseTimeout = cmp.Or(c.CloseTimeout, 30*time.Second)

	c.Retry.Horizon = cmp.Or(c.Retry.Horizon, time.Hour) // the tries in the process have their defaults in middleware.Retry

	keep := &c.Retention
	keep.Processed = cmp.Or(keep.Processed, 7*24*time.Hour)
	keep.Stored = cmp.Or(keep.Stored, 24*time.Hour)
	keep.Forwarded = cmp.Or(keep.Forwarded, 24*time.Hour)
	keep.Dead = cmp.Or(keep.Dead, 30*24*time.Hour)
	keep.Every = cmp.Or(keep.Every, 5*time.Minute)
	keep.Chunk = cmp.Or(keep.Chunk, 1000)

	accepted := &c.Accepted
	accepted.Poll = cmp.Or(accepted.Poll, 5*time.Second)
	accepted.CloseTimeout = cmp.Or(accepted.CloseTimeout, c.CloseTimeout)
	accepted.Logger = cmp.Or(accepted.Logger, logger)
	accepted.MeterProvider = cmp.Or(accepted.MeterProvider, c.MeterProvider)

	forwarder := &c.Forwarder
	forwarder.DrainTimeout = cmp.Or(forwarder.DrainTimeout, min(10*time.Second, c.CloseTimeout))
	forwarder.Logger = cmp.Or(forwarder.Logger, logger)
	forwarder.MeterProvider = cmp.Or(forwarder.MeterProvider, c.MeterProvider)
}
