package outboxstore

import (
	"context"
	"errors"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/uow"
)

// What package inboxstore needs of an outbox. It has the accepted messages of each consumer in a queue that works as the outbox does:
// appended, claimed and written back by the same code, on a table of its own, and delivered to a handler instead of a broker.

// QueueConfig is for package inboxstore alone. It describes a queue in another table of the outbox's shape.
type QueueConfig struct {
	// Package is the package that error texts name. Required.
	Package string
	// Statements is the dialect's file of statements: append, find, claim, release, renew, reject,
	// stats, and reserve and ledger where the database needs them. Required.
	Statements string
	// Scope names the queue within its table, as [Store.Scope] does. The statements append, ledger, find,
	// claim and stats take it as their last argument; claim_bounded takes it before the topic filter.
	Scope string
}

// NewQueue is for package inboxstore alone; an outbox is made by [New]. It makes a store on a queue, which appends, claims and
// writes back as an outbox does. It does not complete rows, which is for the caller, and has no operations on them.
func NewQueue(work *uow.UnitOfWork, cfg QueueConfig, opts ...Option) *Store {
	s := &Store{work: work, limits: defaultLimits, wake: newWake(), queue: &cfg.Scope}
	s.limits.owner = cfg.Package
	return s.load(opts, cfg.Statements)
}

// Scope is for package inboxstore alone: an outbox has no queues in it, and the store that it returns for one says so by
// [Store.Validate] and at its first use. Of a store by [NewQueue] it gives the queue of that name in the same table. A message is
// identified within it by its id, whatever its topic, and by tenant and idempotency key.
func (s *Store) Scope(name string) *Store {
	if err := s.Validate(); err != nil {
		return &Store{work: s.UnitOfWork(), fault: err, wake: newWake(), queue: &name}
	}
	scoped := &Store{work: s.work, sql: s.sql, limits: s.limits, wake: newWake(), queue: &name}
	if s.queue == nil {
		scoped.fault = errNoQueues
	}
	return scoped
}

var errNoQueues = errors.New("outboxstore: Scope was called on an outbox, which has no queues in it; use the store that outboxstore.New returned")

// scoped adds the name of the queue, if this is one, to the arguments of a statement that takes it last.
func (s *Store) scoped(args ...any) []any {
	if s.queue == nil {
		return args
	}
	return append(args, *s.queue)
}

// WakeUp is for package inboxstore alone. It makes the forwarders of this store look at everything at once: rows have become
// due that were not appended here.
func (s *Store) WakeUp() {
	if s == nil {
		return
	}
	s.scan.appended(0)
	s.wake.signal()
}

// Deliver is for package inboxstore alone. It hands the message of a row to a handler and waits for the answer: nil completes the
// row, a failure marked by [Rejected] is counted and the row comes again after a delay, and context.Canceled gives the row back as
// if it had not been delivered. The message's context ends with ctx, or after PublishTimeout.
type Deliver func(ctx context.Context, msg *message.Message, row Claimed) error

// NewConsumer is for package inboxstore alone. It makes a forwarder that delivers the rows of a queue to the consumer of that name.
// Its log lines, counters and spans are those of an inbox. Otherwise it is as [NewForwarder].
func NewConsumer(source Source, consumer string, deliver Deliver, cfg ForwarderConfig) (*Forwarder, error) {
	cfg.setDefaults()
	err := cfg.validate()
	if source == nil || deliver == nil {
		err = errors.Join(err, errors.New("outboxstore: a consumer needs a source and a function that delivers"))
	}
	if err != nil {
		return nil, err
	}
	return newForwarder(source, deliver, cfg, ofConsumer(consumer)), nil
}

// CheckEnvelopes is for package inboxstore alone. It reports every fault of the envelopes, as Append does before it writes anything.
func (s *Store) CheckEnvelopes(envelopes ...Envelope) error {
	if err := s.Validate(); err != nil {
		return err
	}
	return s.limits.check(envelopes)
}
