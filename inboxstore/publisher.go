package inboxstore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/backend"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/lostcontext"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/output"
	"github.com/watermill-inbox/watermill-inbox/internal/knownid"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// PublisherConfig configures [NewPublisher].
type PublisherConfig struct {
	// Consumers maps each topic to the consumers that receive its messages. Publishing to a topic
	// without consumers is an error, because the messages would be lost.
	//
	// If Consumers is nil, each topic has one consumer, whose name is the topic.
	Consumers map[string][]string
	// Own makes the publisher commit a message in a new transaction if the message's context
	// carries no unit of work. Set it when an outbox forwarder uses the publisher. In a handler with
	// a transaction on the same pool, a message without that handler's context fails with [uow.ErrLostContext],
	// unless its context comes from [uow.Detach].
	//
	// By default, publishing without a unit of work returns [uow.ErrNoTransaction].
	Own bool
}

// NewPublisher returns a Watermill publisher that writes to the durable inbox, so that the inbox
// can replace a broker. Publish accepts each message for every consumer of its topic, in the unit
// of work of the message's context.
//
// A duplicate is not an error. Publish returns [outboxstore.ErrConflict] as [Store.Accept] does, and
// has then stored its other messages. Like [outboxstore.Store.Publisher], it also returns that error
// for an ID that one handler run or Do callback repeats with other details.
//
// For a forwarder, the duplicate of a canceled message is not an error either, and a conflict also
// matches [outboxstore.ErrRejected].
//
// The publisher treats a message that lacks its handler's context as [outboxstore.Store.Publisher] does.
//
// The publisher is safe for concurrent use if the messages belong to different units of work. Its
// Close method does nothing.
func NewPublisher(store Acceptor, cfg PublisherConfig) (message.Publisher, error) {
	errs := []error{checkStore(store, "publisher")}
	for topic, consumers := range cfg.Consumers {
		for _, consumer := range consumers {
			if err := checkConsumers([]Envelope{{Consumer: consumer}}); err != nil {
				errs = append(errs, fmt.Errorf("inboxstore: PublisherConfig.Consumers of topic %q: %w", topic, err))
			}
		}
	}

	if err := errors.Join(errs...); err != nil {
		return nil, err
	}

	return publisher{store: store, cfg: cfg}, nil
}

// publisher is the result of [NewPublisher].
type publisher struct {
	store Acceptor
	cfg   PublisherConfig
}

// Publish implements [message.Publisher].
func (p publisher) Publish(topic string, messages ...*message.Message) error {
	consumers := p.consumersOf(topic)
	if len(consumers) == 0 {
		return fmt.Errorf("inboxstore: publish: topic %q has no consumer; add a consumer to PublisherConfig.Consumers", topic)
	}

	var (
		conflict   error
		sentByCall knownid.Sent // for the messages that belong to no handler run or transaction
	)
	for _, msg := range messages {
		err := p.publish(envelopesFor(consumers, topic, msg), &sentByCall)
		if err != nil && !errors.Is(err, outboxstore.ErrConflict) {
			return err
		}
		conflict = cmp.Or(conflict, err) // the later messages are still stored
	}

	return conflict
}

// publish stores the envelopes of one message. sentByCall records that message if no handler run or transaction does.
func (p publisher) publish(envelopes []Envelope, sentByCall *knownid.Sent) error {
	ctx := envelopes[0].Message.Context()

	results, err := p.accept(ctx, envelopes)
	if err != nil && !errors.Is(err, outboxstore.ErrConflict) {
		return err
	}

	sent := cmp.Or(output.SentBy(ctx, p.store.UnitOfWork()), sentByCall)
	repeatErr := p.rejectChangedRepeat(sent, envelopes, results)
	return cmp.Or(err, repeatErr)
}

// PublishEnvelope is like Publish for one consumer. Package jobs calls it, which saves attaching the envelope's fields
// to the message.
func (p publisher) PublishEnvelope(e Envelope) error {
	return p.publish([]Envelope{e}, new(knownid.Sent))
}

// CheckEnvelope returns the error with which PublishEnvelope would reject e before it reads the inbox. Package jobs
// calls it for an envelope that it publishes later.
func (p publisher) CheckEnvelope(e Envelope) error {
	ctx := e.Message.Context()
	envelopes := []Envelope{e}
	if err := rejectOwnMessages(ctx, envelopes); err != nil {
		return err
	}

	_, err := queueEnvelopes(ctx, p.store.unwrapped().queue, envelopes)
	return err
}

// AcceptsFor reports whether the publisher stores the messages of topic for a consumer of the inbox that uses work.
// Package router uses it to reject a message that a handler sends to itself through the outbox.
func (p publisher) AcceptsFor(work *uow.UnitOfWork, topic, consumer string) bool {
	return p.store.UnitOfWork() == work && slices.Contains(p.consumersOf(topic), consumer)
}

func (p publisher) consumersOf(topic string) []string {
	if p.cfg.Consumers == nil {
		return []string{topic}
	}
	return p.cfg.Consumers[topic]
}

// envelopesFor returns an envelope of msg for each consumer.
func envelopesFor(consumers []string, topic string, msg *message.Message) []Envelope {
	e := outboxstore.FromMessage(topic, msg)

	// A message that the inbox has delivered still carries the idempotency key of its stored row. The
	// application has not set that key for this publish, so it must not make the new message a duplicate.
	if delivery.OptionsOf(msg).KeyInherited {
		e.IdempotencyKey = ""
	}

	envelopes := make([]Envelope, len(consumers))
	for i, consumer := range consumers {
		envelopes[i] = Envelope{Consumer: consumer, Envelope: e}
	}

	return envelopes
}

// rejectChangedRepeat adds the envelopes of one message to sent. It returns [outboxstore.ErrConflict] if sent has the
// message's ID with other details. results are those of Accept.
func (p publisher) rejectChangedRepeat(sent *knownid.Sent, envelopes []Envelope, results []Result) (conflict error) {
	msg := output.WithDelayInMetadata(envelopes[0].Message)

	for i, r := range results {
		if r.Conflict {
			continue
		}

		e := &envelopes[i]
		published := output.Published{
			To:             output.Destination{Work: p.store.UnitOfWork(), Consumer: e.Consumer},
			Message:        msg,
			Tenant:         e.Tenant,
			IdempotencyKey: e.IdempotencyKey,
			OrderingKey:    e.OrderingKey,
			DueAt:          e.DueAt,
		}
		if r.Outcome == AlreadyAccepted {
			stored := &r.Envelope
			published.DuplicateOf = inbox.Key{MessageID: stored.Message.UUID, Tenant: stored.Tenant, IdempotencyKey: stored.IdempotencyKey}
		}

		if published.ConflictsWithin(sent) {
			delivery.RecordConflict(msg.Context())
			conflict = fmt.Errorf("%w: consumer %q, ID %q: %s", outboxstore.ErrConflict, e.Consumer, msg.UUID, output.RepeatAdvice)
		}
	}

	return conflict
}

// accept stores the envelopes in the transaction of ctx. It commits a separate transaction instead if there is none and
// [PublisherConfig.Own] is set, and in some cases during a dry run ([uow.DryRun]).
func (p publisher) accept(ctx context.Context, envelopes []Envelope) ([]Result, error) {
	work := p.store.UnitOfWork()
	if lostcontext.FollowsDryRunWrites(ctx, work) {
		return p.acceptForDryRun(ctx, envelopes)
	}

	if _, err := work.Conn(ctx); p.cfg.Own && errors.Is(err, uow.ErrNoTransaction) {
		return p.acceptOwn(ctx, envelopes)
	}

	results, err := p.store.Accept(ctx, envelopes...)
	if dryRun := lostcontext.RejectIfLost(ctx, work, err); dryRun {
		return p.acceptForDryRun(ctx, envelopes)
	}

	return results, err
}

// acceptOwn stores envelopes whose context has no transaction, as [PublisherConfig.Own] describes.
func (p publisher) acceptOwn(ctx context.Context, envelopes []Envelope) ([]Result, error) {
	if err := backend.Of(p.store.UnitOfWork()).CheckSeparateWrite(ctx); err != nil {
		return nil, err
	}

	results, err := p.acceptSeparately(uow.Detach(ctx), envelopes)

	forwarded := delivery.RowOptionsOf(envelopes[0].Message).Forwarded
	if forwarded && errors.Is(err, outboxstore.ErrConflict) {
		return results, conflictForForwarder(results, err)
	}

	return results, err
}

// conflictForForwarder returns the error that a forwarder receives for conflict, an [outboxstore.ErrConflict] of Accept.
//
// Like a broker, a forwarder repeats messages, so the duplicate of a canceled message is no error. Any other conflict is
// a rejection. Otherwise the forwarder could take it for an outage, and retry it indefinitely.
func conflictForForwarder(results []Result, conflict error) error {
	repeatsCanceled := false // a wrapper of the store may have dropped the results
	for _, r := range results {
		if !r.Conflict {
			continue
		}
		if backend.Of(r).Verdict != knownid.Duplicate {
			return outboxstore.Rejected(conflict)
		}
		repeatsCanceled = true
	}

	if repeatsCanceled {
		return nil
	}
	return outboxstore.Rejected(conflict)
}

// acceptForDryRun stores the envelopes in a new transaction, whichever transaction ctx carries.
func (p publisher) acceptForDryRun(ctx context.Context, envelopes []Envelope) ([]Result, error) {
	ctx, cancel := lostcontext.ForSeparateCommit(ctx)
	defer cancel()

	return p.acceptSeparately(ctx, envelopes)
}

// acceptSeparately stores the envelopes in a new transaction. ctx must come from [uow.Detach].
func (p publisher) acceptSeparately(ctx context.Context, envelopes []Envelope) ([]Result, error) {
	// Accept is called first, because a wrapper of the store may check the messages only in that method.
	results, err := p.store.Accept(ctx, envelopes...)
	if !errors.Is(err, uow.ErrNoTransaction) {
		return results, err
	}

	return p.store.AcceptOwn(ctx, envelopes...)
}

// Close does nothing, because the publisher holds no resources.
func (publisher) Close() error { return nil }
