package router

import (
	"context"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/internal/broker"
	"github.com/watermill-inbox/watermill-inbox/internal/ctxvalue"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
)

// This file passes one received message to the handler.

// deliverOrRequeue sends a message to the handler, or requeues it if it must not be handled. It returns false if it
// finds that the subscription is ending before the send. If the end interrupts the send, it returns true, and pump
// notices the end itself.
func (s *subscription) deliverOrRequeue(ctx context.Context, msg *message.Message) bool {
	// watermill-amqp emits spurious empty messages while its channel closes.
	if delivery.IsPhantom(msg) && !s.acceptEmptyMessage(msg) {
		s.requeue(msg)
		return true
	}

	// An earlier delivery has stopped the handler, for example because the handler needs a Joiner. The message of that
	// delivery returns to the broker, and a later message from the broker must not overtake it.
	if isClosed(s.halted) && delivery.StoredOf(msg) == nil {
		s.requeue(msg)
		return true
	}

	s.beginDelivery(msg)

	// The select in send chooses randomly among its ready cases, so it could deliver during a shutdown.
	if ctx.Err() != nil || s.router.isClosing() {
		s.requeueOrRetain(msg)
		return false
	}

	s.send(ctx, s.router.closing, msg)
	return true
}

// beginDelivery attaches the state of a new delivery to the message's context, where the stages read it.
//
// It can also give that context a deadline. If msg is the replay of a message that could not be decoded, it decodes
// msg again, which replaces its ID, payload and metadata.
func (s *subscription) beginDelivery(msg *message.Message) {
	traits := &s.plan.transport
	fromInbox := delivery.StoredOf(msg) != nil

	s.position++ // lets the stages restore the order, because Watermill handles each message in a separate goroutine
	p := delivery.Pipeline{
		Handler:           s.handler,
		Position:          s.position,
		KnownFromProducer: true, // deliverOrRequeue has filtered out the spurious empty messages
		FromInbox:         fromInbox,
		Undecorated:       true, // the application's subscriber decorators have yet to run
		HasInbox:          s.plan.hasInbox,
		Loopback:          s.loopback,
		BrokerTopic:       s.plan.loopbackTopic,
		Subscription:      s.ctx,
	}

	// watermill-sql sends a nacked message again without a new ack deadline. Such a delivery has only the rest of the
	// time, so d.DeadlineShortened keeps a missed deadline from counting as a failed attempt. A subscriber with
	// LacksForeignContextValues is known not to be watermill-sql, and needs no check.
	sharesDeadline := !fromInbox && !traits.LacksForeignContextValues && s.resends.RecordAndCompareDeadline(msg)

	if !fromInbox {
		s.addBrokerSettings(&p, msg)
		s.limitToAckDeadline(msg)
	}

	// The context that the router passed to Subscribe carries s.request, and so does each context that derives from
	// it.
	derivesFromSubscription := msg.Context().Value(subscribeKey{}) == s.request
	if !derivesFromSubscription {
		msg.SetContext(s.adoptContext(msg.Context()))
	}

	// DeliversSerially identifies watermill-sql, whose messages carry its transaction. The router watches for uses of
	// that transaction, because a handler without a Joiner would write there separately from its inbox row. The
	// application's subscriber decorators run next and could pass the transaction on, so the watch begins here.
	if s.plan.hasInbox && traits.DeliversSerially && !fromInbox {
		s.subscriberTx.WatchDecorators(msg)
	}

	// A renamed consumer must also skip the messages that it has processed under its former name.
	if s.formerLookup != nil {
		p.SeenUnderFormerName = s.formerLookup.Seen
	}

	// Begin takes the snapshot of the message that is stored for a retry if the handler fails. Take
	// it before the application's subscriber decorators run, because they run again on the retry.
	// A decorator's output is stored instead if it is a new message, and either its UUID differs or
	// the handler has a custom MessageID.
	d := delivery.Begin(msg, p)
	d.DeadlineShortened.Store(sharesDeadline)

	s.decodeAgain(msg, d.Stored)
}

// addBrokerSettings sets the fields of p that apply only to a message from the broker.
func (s *subscription) addBrokerSettings(p *delivery.Pipeline, msg *message.Message) {
	traits := &s.plan.transport

	p.Ordering = s.orderingPlanFor(msg)
	if s.mustKeepContext(msg) {
		p.Ordering.KeepsContext = true
		p.Ordering.LeavesUnacked = true
		s.logHoldForContext(p.Ordering)
	}

	p.NearDeliveryLimit = s.needsRescue(msg)
	p.CancelsAtDeadline = traits.CancelsAtDeadline

	// A broker can redeliver a message that the inbox has already stored. Later messages with its key may have run
	// since then, so AckIfStoredUnchanged keeps the handler from running the redelivery out of order.
	p.AckIfStoredUnchanged = s.plan.ordersByKey &&
		(broker.IsMarkedRedelivered(msg) || delivery.BrokerInfoIn(msg.Context()).MayHaveBeenAcked)

	p.SkipsStored = !s.plan.receivesStored

	// If a redelivered message is also the first retry of its key, it could run in place of that retry. AckIfStoredFirst
	// acks it instead, so that the retry waits for its full backoff.
	p.AckIfStoredFirst = s.plan.ordersByKey || s.plan.ordering == broker.Ordered

	// A nack would discard the message, so the stages must know after which errors it is needed again.
	if traits.CannotRequeue() {
		p.NackDiscards = s.expectsRedelivery
	}

	p.AckDeadline = traits.TimeLimit(msg.Context())
}

// send sends a message to the handler, and tracks it as in flight. If ctx is canceled or abort is closed first, it
// passes the message to requeueOrRetain instead. abort may be nil.
func (s *subscription) send(ctx context.Context, abort <-chan struct{}, msg *message.Message) {
	sent := newSentMessage(msg)
	select {
	case s.out <- msg:
		s.trackInFlight(sent)
	case <-ctx.Done():
		s.requeueOrRetain(msg)
	case <-abort:
		s.requeueOrRetain(msg)
	}
}

// adoptContext prepares a message context for the handler. It is needed if the subscriber did not derive
// that context from the one that the router passed to Subscribe.
func (s *subscription) adoptContext(ctx context.Context) context.Context {
	// An in-process broker can reuse the publishing handler's context for this message. Clear any
	// decoding error in that context, because the error belongs to a different message.
	if delivery.FromContext(ctx) != nil {
		info := delivery.BrokerInfoIn(ctx)
		info.Unreadable = nil
		ctx = delivery.WithBrokerInfo(ctx, info)
	}

	// watermill-redisstream redelivers with a context that cannot be canceled. Use the
	// subscription's cancellation, so that shutdown can interrupt the handler.
	if ctx.Done() == nil {
		ctx = ctxvalue.WithValuesOf(s.ctx, ctx)
	}

	// The subscriber's transaction is a value of this context. Save the context as it was delivered, because the
	// Joiner must notice its cancellation, which ends that transaction.
	if s.plan.spec.cfg.Joiner != nil {
		ctx = delivery.WithDeliveredContext(ctx)
	}

	return ctx
}

// acceptEmptyMessage reports whether to treat a message without an ID, payload or metadata as a real message.
// watermill-amqp emits such messages while its channel closes, but a producer can send one too.
//
// If nothing else decides, it adds the message to s.emptyMessages, and returns true once there are many: a closing
// channel yields only a few, whereas a real message keeps being redelivered after each requeue.
func (s *subscription) acceptEmptyMessage(msg *message.Message) bool {
	stored := s.isStored(msg)

	// The message is real if it comes from the inbox, if the subscriber emits no spurious messages, or if the
	// application finds an ID for it.
	if stored || s.plan.transport.EmptyMessagesAreReal || s.hasCustomID(msg) {
		return true
	}

	return s.emptyMessages.CountAndCheckReal(s.plan.transport.Name)
}

// hasCustomID reports whether SubscriberConfig.MessageID finds an ID for msg. It returns false if that
// function panics.
func (s *subscription) hasCustomID(msg *message.Message) bool {
	defer func() { _ = recover() }() // the inbox stage reports the panic

	messageID := s.plan.spec.cfg.MessageID
	return messageID != nil && messageID(msg) != ""
}
