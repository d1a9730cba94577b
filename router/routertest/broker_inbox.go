package routertest

import (
	"context"
	"slices"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/uow"
)

// This file supports a service whose inbox replaces the broker. The harness keeps the publisher of such an inbox,
// because the service's handlers receive their messages only through it.

// inboxPublisher is the result of inboxstore.NewPublisher.
type inboxPublisher interface {
	message.Publisher
	// AcceptsFor reports whether the publisher stores the messages of topic for a consumer of the inbox that uses work.
	AcceptsFor(work *uow.UnitOfWork, topic, consumer string) bool
}

// recordedInboxPublisher also adds the published messages to the broker's log, for [Harness.Published].
type recordedInboxPublisher struct {
	inboxPublisher
	broker *broker
}

func (p recordedInboxPublisher) Publish(topic string, messages ...*message.Message) error {
	if err := p.inboxPublisher.Publish(topic, messages...); err != nil {
		return err
	}

	for _, msg := range messages {
		p.broker.record(publication{topic: topic, msg: clone(msg), inInbox: true})
	}
	return nil
}

// publisherFor returns the publisher that the router gets instead of configured, which may be nil. It adds the publisher
// of an inbox to h.inboxPublishers.
func (h *Harness) publisherFor(configured message.Publisher) message.Publisher {
	p, isInbox := configured.(inboxPublisher)
	if !isInbox {
		return h.Publisher
	}

	h.inboxPublishers = append(h.inboxPublishers, p)
	return recordedInboxPublisher{inboxPublisher: p, broker: h.broker}
}

// inboxPublisherOf returns the first publisher that stores the messages of topic for a running handler, or nil.
func (h *Harness) inboxPublisherOf(topic string) inboxPublisher {
	consumers := h.queues.consumers()
	for _, p := range h.inboxPublishers {
		accepts := func(consumer string) bool { return p.AcceptsFor(h.Work, topic, consumer) }
		if slices.ContainsFunc(consumers, accepts) {
			return p
		}
	}
	return nil
}

// deliverThroughInbox stores a copy of msg with p. A failure, such as a conflict, is an outcome of the current call,
// because a test may expect it.
func (h *Harness) deliverThroughInbox(p inboxPublisher, topic string, msg *message.Message) {
	err := h.Work.Do(h.ctx, func(ctx context.Context) error {
		copied := clone(msg)
		copied.SetContext(ctx)
		return p.Publish(topic, copied)
	})
	if err != nil {
		h.outcomes.setLastError(messageKey{topic: topic, uuid: msg.UUID}, err)
	}
}
