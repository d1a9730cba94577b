package middleware

import (
	"slices"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/pipeline"
	"github.com/watermill-inbox/watermill-inbox/internal/transport"
	"github.com/watermill-inbox/watermill-inbox/internal/unwrap"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// ChainInbox is what [Chain] needs of an inbox. The stores of package inboxstore fit.
type ChainInbox interface {
	InboxStore
	FailureStore
	Seer
	UnitOfWork() *uow.UnitOfWork
	Validate() error
}

// ChainOutbox is what [Chain] needs of an outbox. The stores of package outboxstore fit.
type ChainOutbox interface {
	Stager
	UnitOfWork() *uow.UnitOfWork
	Validate() error
}

// ChainConfig configures [Chain]. Only Inbox is required.
type ChainConfig struct {
	// InboxConfig says for all of them who the consumer is, what identifies a message, and where the lines about failures go: without its Logger
	// nothing tells of a message that is dead. Of handlers with one consumer's name each skips what another has handled. Messages that the inbox
	// delivers itself are those of its subscriber's consumer, whatever Consumer says.
	InboxConfig
	// UnitOfWork is the transaction in which every handler runs. Default: that of Inbox.
	UnitOfWork *uow.UnitOfWork
	// Inbox remembers what was handled, and what has failed.
	Inbox ChainInbox
	// Outbox takes the messages that handlers return, on the same unit of work. Something has to forward them: see package outboxstore.
	// Default: none, and a handler that returns messages fails by [ErrOutputWithoutOutbox].
	Outbox ChainOutbox
	// AcceptOutputLoss lets handlers return messages without an outbox. Watermill publishes them after the commit, and a crash in between
	// loses them.
	AcceptOutputLoss bool

	// Application are the application's own middlewares, the outermost first. They see every try of the handler, and nothing that they do is in
	// its transaction. Those that are added to the Watermill router behind the chain would lie inside of the transaction instead.
	//
	// Every try starts with the message as it was delivered. A middleware that passes on a copy must give it the context of the original:
	// copied.SetContext(msg.Context()). A middleware that returns nil for an error acknowledges a message whose work is rolled back.
	Application []message.HandlerMiddleware

	// Retry says how a delivery is tried again in this process.
	Retry RetryConfig
	// Policy says what becomes of a message whose delivery has failed. Default: it is nacked, and dead after 5 failed deliveries.
	Policy RetryPolicy
	// DeadLetterTopic and DeadLetterPublisher, which go together, are for messages whose delivery has failed. Policy is then for those that could
	// not be published there. Default: none.
	DeadLetterTopic     string
	DeadLetterPublisher message.Publisher

	// Redelivered reports whether the broker says that it has delivered the message before, as for [Seen]. It is a hint. Default: whether the
	// subscriber has marked the message, as that of watermill-amqp/v3 does.
	Redelivered func(*message.Message) bool
	// Transaction configures [UnitOfWork]. Its Logger and Consumer are those of InboxConfig unless they are set.
	Transaction UnitOfWorkConfig
}

// Chain returns the middlewares that make the handlers of a plain Watermill router idempotent, outermost first.
// It reports all configuration errors together. Add the result before any other middleware:
//
//	inbox := inboxstore.New(work)
//	chain, err := middleware.Chain(middleware.ChainConfig{
//		InboxConfig: middleware.InboxConfig{Logger: logger}, Inbox: inbox, Outbox: outboxstore.New(work),
//	})
//	...
//	watermillRouter.AddMiddleware(chain...)
//
// By default a failed message is nacked, and is marked as dead after 5 failed deliveries. Replayed messages, and messages
// stored by [RetryPolicy.Aside], stay in the inbox until an inbox subscriber delivers them. Add a second handler for each
// consumer, with the same function and topics and any name:
//
//	waiting, err := inboxstore.NewSubscriber(inbox, inboxstore.SubscriberConfig{Consumer: "billing"})
//	...
//	watermillRouter.AddConsumerHandler("billing", "orders_placed", subscriber, charge)
//	watermillRouter.AddConsumerHandler("billing_waiting", "orders_placed", waiting, charge)
//
// The chain applies to all handlers of the router. Handlers that use [Batch], [Leased] or [Shared] need a separate router.
//
// Do not add the chain to a router of package router, which runs the same pipeline. That router also checks the database
// at startup, shuts down gracefully, delivers stored messages, forwards the outbox and purges old rows.
func Chain(cfg ChainConfig) ([]message.HandlerMiddleware, error) {
	cfg.setDefaults()
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	if _, ok := unwrap.As[Postponer](cfg.Inbox); !ok && (cfg.Policy.Aside || cfg.Policy.OrderingKey != "") {
		cfg.Logger.Info("WARNING: the inbox store cannot store failed messages, so Policy.Aside and Policy.OrderingKey have no effect. "+pipeline.UnwrapRemedy, nil)
	}
	begin := beginDelivery(cfg.Consumer)
	cfg.Consumer = deliveryConsumer
	if cfg.Transaction.Consumer == nil {
		cfg.Transaction.Consumer = deliveryConsumer
	}
	s := pipeline.Stages{
		Telemetry:   Telemetry(cfg.InboxConfig),
		Attempts:    Attempts(cfg.Inbox, AttemptsConfig{InboxConfig: cfg.InboxConfig, Retry: func(*message.Message) RetryPolicy { return cfg.Policy }}),
		Interrupted: Interrupted,
		Retry:       Retry(cfg.Retry, cfg.InboxConfig),
		ShortErrors: ShortErrors,
		Recover:     Recover,
		Seen:        Seen(cfg.Inbox, cfg.InboxConfig, cfg.Redelivered),
		Transaction: UnitOfWork(cfg.UnitOfWork, cfg.Transaction),
		Inbox:       Inbox(cfg.Inbox, cfg.InboxConfig),
	}
	if cfg.Transaction.Joiner != nil {
		s.Abandoned = Abandoned
	}
	if cfg.DeadLetterTopic != "" {
		var err error
		if s.DeadLetter, err = DeadLetter(cfg.DeadLetterPublisher, cfg.DeadLetterTopic, cfg.InboxConfig); err != nil {
			return nil, err
		}
	}
	if cfg.Outbox != nil {
		s.Outbox, s.Work, s.Replies = Outbox(cfg.Outbox), cfg.UnitOfWork, cfg.Outbox
	} else if !cfg.AcceptOutputLoss {
		s.RefuseOutput = RefuseOutput
	}
	return slices.Concat([]message.HandlerMiddleware{begin}, s.Outer(), cfg.Application, []message.HandlerMiddleware{requireDelivery}, s.Inner()), nil
}

// beginDelivery determines the consumer of a message. A stored message belongs to its stored consumer, although another
// handler receives it: under that handler's name it would be handled twice.
func beginDelivery(configured func(*message.Message) string) message.HandlerMiddleware {
	return func(next message.HandlerFunc) message.HandlerFunc {
		return func(msg *message.Message) ([]*message.Message, error) {
			ctx := msg.Context()
			defer msg.SetContext(ctx)
			route := delivery.RouteIn(ctx)
			route.Consumer = inbox.ConsumerFrom(ctx)
			if route.Consumer == "" || delivery.In(ctx) != nil && delivery.StoredOf(msg) == nil { // the context of another delivery
				route.Consumer = configured(msg)
			}
			delivery.Begin(msg, delivery.Pipeline{Route: route, HasInbox: true})
			return next(msg)
		}
	}
}

func deliveryConsumer(msg *message.Message) string { return delivery.RouteIn(msg.Context()).Consumer }

// requireDelivery rejects a message whose context was dropped by a middleware of the application.
func requireDelivery(next message.HandlerFunc) message.HandlerFunc {
	return func(msg *message.Message) ([]*message.Message, error) {
		if delivery.In(msg.Context()) == nil {
			return nil, pipeline.ErrContextLost
		}
		return next(msg)
	}
}

func (c *ChainConfig) setDefaults() {
	c.InboxConfig.setDefaults()
	if c.UnitOfWork == nil && c.Inbox != nil {
		c.UnitOfWork = c.Inbox.UnitOfWork()
	}
	if c.Redelivered == nil {
		c.Redelivered = transport.IsMarkedRedelivered
	}
	if c.Transaction.Logger == nil {
		c.Transaction.Logger = c.Logger
	}
	// The dead-letter topic would take the message before its pause.
	c.Retry.LongPausesOutside = c.Retry.LongPausesOutside || c.Policy.Longest > 0 && c.DeadLetterTopic == ""
}

// Validate reports all configuration errors.
func (c ChainConfig) Validate() error {
	p := pipeline.Problems{Prefix: "chain: "}
	p.Check(c.Inbox == nil, "Inbox is nil; pass inboxstore.New(work)")
	var inboxErr, outboxErr error
	if c.Inbox != nil {
		inboxErr = c.Inbox.Validate()
	}
	if c.Outbox != nil {
		outboxErr = c.Outbox.Validate()
	}
	if c.Inbox != nil && inboxErr == nil {
		work := c.Inbox.UnitOfWork()
		p.Check(c.UnitOfWork != nil && c.UnitOfWork != work, "Inbox was made on another unit of work than UnitOfWork; pass the same one to both, or leave UnitOfWork out")
		p.Check(c.Outbox != nil && outboxErr == nil && c.Outbox.UnitOfWork() != work, "Outbox was made on another unit of work than Inbox; make both on the same one")
	}
	for i, m := range c.Application {
		p.Check(m == nil, "Application[%d] is nil; pass a middleware, or leave it out", i)
	}
	p.Check((c.DeadLetterTopic == "") != (c.DeadLetterPublisher == nil), "DeadLetterTopic and DeadLetterPublisher go together; set both or neither")
	p.Tries("Retry", c.Retry.Tries, c.Retry.Interval, c.Retry.MaxInterval)
	p.Backoff("Policy", c.Policy.Pauses, c.Policy.MaxAttempts)
	p.Duration("Policy.Longest", c.Policy.Longest)
	p.Duration("Policy.Hold", c.Policy.Hold)
	p.Check(c.Transaction.Retries < 0, "Transaction.Retries is %d; use at least 1", c.Transaction.Retries)
	p.Duration("Transaction.WaitInitial", c.Transaction.WaitInitial)
	p.Duration("Transaction.WaitMax", c.Transaction.WaitMax)
	return pipeline.JoinDistinct(append(p.Errors, inboxErr, outboxErr)...)
}
