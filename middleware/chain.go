package middleware

import (
	"errors"
	"fmt"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/internal/redelivered"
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

// Chain gives the middlewares that make the handlers of a plain Watermill router take effect once, in their order, the outermost first. Add them
// before any other:
//
//	inbox := inboxstore.New(work)
//	chain, err := middleware.Chain(middleware.ChainConfig{
//		InboxConfig: middleware.InboxConfig{Logger: logger}, Inbox: inbox, Outbox: outboxstore.New(work),
//	})
//	...
//	watermillRouter.AddMiddleware(chain...)
//
// The order matters: a retry inside the unit of work would run in a transaction that has failed, and an error swallowed inside the inbox would be
// recorded as success. The error names every fault of the configuration.
//
// A failed message is nacked, and dead after 5 failed deliveries: the inbox keeps it, and its delivery is acknowledged. A dead message that is
// replayed waits in the inbox, as one does by [RetryPolicy.Aside], until a subscriber of the inbox delivers it. Without one it waits for ever, so add
// a second handler for each consumer, with the same function and topics, under any name:
//
//	waiting, err := inboxstore.NewSubscriber(inbox, inboxstore.SubscriberConfig{Consumer: "billing"})
//	...
//	watermillRouter.AddConsumerHandler("billing", "orders_placed", subscriber, charge)
//	watermillRouter.AddConsumerHandler("billing_waiting", "orders_placed", waiting, charge)
//
// All handlers of the router run behind the chain. [Batch], [Leased] and [Shared] stand in place of its inner middlewares, so handlers for those
// need a router of their own.
//
// Package router has these middlewares already; with the chain as well each message would wait for itself. It does more: it checks the database and the
// consumers' names at the start, waits for handlers when it closes, delivers what waits in the inbox, forwards the outbox, deletes old rows by the
// stores' Purge, and holds the ack of a handler that acknowledges its message itself. Here such a message is lost when the handler fails after that.
func Chain(cfg ChainConfig) ([]message.HandlerMiddleware, error) {
	cfg.setDefaults()
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	name := nameConsumer(cfg.Consumer)
	cfg.Consumer = namedConsumer
	if cfg.Transaction.Consumer == nil {
		cfg.Transaction.Consumer = namedConsumer
	}
	// From the outside in, and what each does with an error that comes from further inside. What the errors mean is in docs/how-it-works.md,
	// "Failures, told apart".
	chain := []message.HandlerMiddleware{
		// Passes it on.
		name,
		// Counts it and marks the span. Watermill's router then nacks the message, and the broker delivers it again.
		Telemetry(cfg.InboxConfig),
		// Acknowledges, if the transaction with which the message was delivered is rolled back: its owner delivers it again.
		Abandoned,
		// Counts the failed delivery, and acknowledges once the message is dead or waits in the inbox.
		Attempts(cfg.Inbox, AttemptsConfig{InboxConfig: cfg.InboxConfig, Retry: func(*message.Message) RetryPolicy { return cfg.Policy }}),
	}
	if cfg.DeadLetterTopic != "" {
		deadLetter, err := DeadLetter(cfg.DeadLetterPublisher, cfg.DeadLetterTopic, cfg.InboxConfig)
		if err != nil {
			return nil, err
		}
		// Publishes the message to the topic, and acknowledges.
		chain = append(chain, deadLetter)
	}
	chain = append(chain,
		// Marks it as not the message's fault, if the delivery's context has ended. Nothing outside of here counts it then.
		Interrupted,
		// Logs it, and tries again where that can help.
		Retry(cfg.Retry, cfg.InboxConfig),
		// Cuts its text.
		ShortErrors,
		// Makes an error of a panic.
		Recover,
	)
	chain = append(chain, cfg.Application...)
	chain = append(chain,
		// Passes it on. Its own says that one of the application's middlewares has lost the delivery's context.
		requireDelivery,
		// Passes it on. When its own look-up fails it leaves the message to Inbox.
		Seen(cfg.Inbox, cfg.InboxConfig, cfg.Redelivered),
		// Rolls back. Begins anew where two transactions have met, and once a database that was away is back.
		UnitOfWork(cfg.UnitOfWork, cfg.Transaction),
		// Passes it on. Its own say that another delivery has the message, that its id is unusable, or that the inbox does not answer.
		Inbox(cfg.Inbox, cfg.InboxConfig),
	)
	switch {
	case cfg.Outbox != nil:
		// Passes it on, and stages nothing.
		chain = append(chain, Outbox(cfg.Outbox))
	case !cfg.AcceptOutputLoss:
		// Passes it on, and makes one of returned messages.
		chain = append(chain, RefuseOutput)
	}
	return chain, nil
}

func (c *ChainConfig) setDefaults() {
	c.InboxConfig.setDefaults()
	if c.UnitOfWork == nil && c.Inbox != nil {
		c.UnitOfWork = c.Inbox.UnitOfWork()
	}
	if c.Redelivered == nil {
		c.Redelivered = redelivered.Marked
	}
	if c.Transaction.Logger == nil {
		c.Transaction.Logger = c.Logger
	}
	// The dead-letter topic would take the message before its pause.
	c.Retry.LongPausesOutside = c.Retry.LongPausesOutside || c.Policy.Longest > 0 && c.DeadLetterTopic == ""
}

// Validate reports every fault at once.
func (c ChainConfig) Validate() error {
	var errs []error
	fault := func(format string, args ...any) { errs = append(errs, fmt.Errorf("chain: "+format, args...)) }
	var ofInbox error
	if c.Inbox == nil {
		fault("Inbox is nil; pass inboxstore.New(work)")
	} else if ofInbox = c.Inbox.Validate(); ofInbox != nil {
		errs = append(errs, ofInbox)
	} else if c.UnitOfWork != nil && c.UnitOfWork != c.Inbox.UnitOfWork() {
		fault("Inbox was made on another unit of work than UnitOfWork; pass the same one to both, or leave UnitOfWork out")
	}
	if c.Outbox != nil {
		if err := c.Outbox.Validate(); err != nil {
			if ofInbox == nil || err.Error() != ofInbox.Error() { // else it is their common database's
				errs = append(errs, err)
			}
		} else if c.Inbox != nil && ofInbox == nil && c.Outbox.UnitOfWork() != c.Inbox.UnitOfWork() {
			fault("Outbox was made on another unit of work than Inbox; make both on the same one")
		}
	}
	for i, m := range c.Application {
		if m == nil {
			fault("Application[%d] is nil; pass a middleware, or leave it out", i)
		}
	}
	if (c.DeadLetterTopic == "") != (c.DeadLetterPublisher == nil) {
		fault("DeadLetterTopic and DeadLetterPublisher go together; set both or neither")
	}
	if c.Retry.Tries < 0 {
		fault("Retry.Tries is %d; use at least 1", c.Retry.Tries)
	}
	if c.Transaction.Retries < 0 {
		fault("Transaction.Retries is %d; use at least 1", c.Transaction.Retries)
	}
	for i, pause := range c.Policy.Pauses {
		if pause <= 0 {
			fault("Policy.Pauses[%d] is %s; use a positive duration", i, pause)
		}
	}
	if n := c.Policy.MaxAttempts; n > 0 && len(c.Policy.Pauses) >= n {
		fault("Policy.MaxAttempts is %d, and there are %d Pauses: only the first %d would be used; leave one of them out, or the rest of the pauses", n, len(c.Policy.Pauses), n-1)
	}
	for _, d := range []struct {
		field string
		value time.Duration
	}{
		{"Retry.Interval", c.Retry.Interval}, {"Retry.MaxInterval", c.Retry.MaxInterval}, {"Policy.Longest", c.Policy.Longest}, {"Policy.Hold", c.Policy.Hold},
		{"Transaction.WaitInitial", c.Transaction.WaitInitial}, {"Transaction.WaitMax", c.Transaction.WaitMax},
	} {
		if d.value < 0 {
			fault("%s is %s; use a positive duration", d.field, d.value)
		}
	}
	return errors.Join(errs...)
}
