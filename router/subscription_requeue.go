package router

import (
	"context"
	"slices"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/ctxvalue"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/pipeline"
)

// This file protects the messages of a subscriber that cannot requeue, such as watermill-amqp with
// NoRequeueOnNack. While the subscription lasts, a message stays unacked instead of being nacked. When it
// ends, the message is stored in the retry queue, because closing the subscriber would nack it too. If
// that is impossible, the router closes the subscriber's connection, so that the broker requeues the message.
//
// Three conditions describe such a subscriber:
//
//   - broker.CannotRequeue(): a nack can remove a message from its queue, and there is no Requeue method to use
//     instead. The router then holds or stores messages.
//   - broker.Disconnect != nil: the router can close the subscriber's connection. Only watermill-amqp has this.
//   - plan.requeuesByDisconnect(): the router can close the connection, and there is no Requeue method to prefer.

// expectsRedelivery reports whether the router relies on the broker to deliver a message again after err. That is so
// after a transient error, and after every error if [pipeline.Stages.RequeueAll] is set.
//
// If the subscriber cannot requeue, the stages must not nack such a message.
func (h *handler) expectsRedelivery(err error) bool {
	return h.stages.RequeueAll || inbox.Transient(err)
}

// localRedelivery returns the settings with which the stages keep a failed message unacked and run again, in place of a
// redelivery by the broker.
func (h *handler) localRedelivery() pipeline.RerunPolicy {
	p := &h.plan
	r := pipeline.RerunPolicy{HoldLimit: p.holdLimit(), Ending: h.ending, StoresAtShutdown: p.hasInbox}

	// Every nack of this subscriber can discard the message, whatever the errors were.
	if p.transport.CannotRequeue() {
		r.NackDiscards = func(context.Context, error, error) bool { return true }
	}

	return r
}

// cannotRequeue reports whether every nack can remove a message from its queue. It implements
// [broker.Handshake.CannotRequeue]. The subscriber from [Parallel] asks during its Subscribe call, to decide whether
// it may nack its last messages. It cannot see the properties that outer wrappers and Configure declare.
//
// Once the router's Subscribe call has returned, the result is false. Message contexts inherit the handshake, so a
// later call comes from a handler's own Subscribe with such a context, which this subscription's properties do not
// describe.
func (s *subscription) cannotRequeue() bool {
	if s.request.returned.Load() {
		return false
	}

	traits := s.request.spec.subscriberTraits()
	return traits.CannotRequeue()
}

// requeueByDisconnect requeues a broker's message that is about to be nacked, if the nack would discard it.
// This is the last resort, because it affects all users of the connection.
//
// It closes the subscriber's connection, after which the broker requeues all unacked messages and the nack has no
// effect. A stored message and a spurious empty one are not in the broker's queue, and need nothing.
func (h *handler) requeueByDisconnect(msg *message.Message) {
	if h.plan.requeuesByDisconnect() && !delivery.IsPhantom(msg) && delivery.StoredOf(msg) == nil {
		h.plan.transport.Disconnect()
	}
}

// requeuesByDisconnect reports whether closing the subscriber's connection is the only way to requeue a message.
func (p *plan) requeuesByDisconnect() bool {
	return p.transport.Disconnect != nil && p.transport.Requeue == nil
}

// cancelUnstarted cancels a subscription whose handler will not start. If closing the subscriber would discard a
// prefetched message, it also makes the shutdown wait for the subscription before it closes the subscriber. During
// startup or shutdown, it then closes the subscriber's connection too.
func (s *subscription) cancelUnstarted() {
	s.cancel()
	s.registerAsDiscarding()

	if !s.plan.requeuesByDisconnect() {
		return
	}

	// A handler that cannot start during startup ends Run, so Run is about to close the subscriber, as in any shutdown.
	// That could nack a prefetched message before the router receives it.
	if !s.router.IsRunning() || s.router.isClosing() {
		s.plan.transport.Disconnect()
	}
}

// discardingSubscription is a canceled subscription whose subscriber discards its current message when it is closed.
type discardingSubscription struct {
	drained    <-chan struct{}
	disconnect func()
}

// registerAsDiscarding adds this canceled subscription to r.discardingSubscriptions, if closing its subscriber could
// discard a message. It does not block. At shutdown, awaitDiscarding waits for the listed subscriptions before the
// subscribers are closed.
func (s *subscription) registerAsDiscarding() {
	if !s.plan.requeuesByDisconnect() {
		return
	}

	r := s.router
	r.mu.Lock()
	defer r.mu.Unlock()

	// Drop the subscriptions that have ended, so that the list does not grow with each stopped handler.
	hasEnded := func(d discardingSubscription) bool { return isClosed(d.drained) }
	r.discardingSubscriptions = slices.DeleteFunc(r.discardingSubscriptions, hasEnded)

	r.discardingSubscriptions = append(r.discardingSubscriptions, discardingSubscription{
		drained:    s.subscriberDrained,
		disconnect: s.plan.transport.Disconnect,
	})
}

// awaitDiscarding must be called before the subscribers are closed. It waits until the discarding
// subscriptions have ended, and disconnects those that outlast the timeout. The disconnect in cancelUnstarted,
// requeueByDisconnect or disconnectIfUnsettled is not enough, because watermill-amqp reconnects, and can receive a
// message although its context is canceled.
func (r *Router) awaitDiscarding(timeout time.Duration) {
	r.mu.Lock()
	subscriptions := slices.Clone(r.discardingSubscriptions)
	r.mu.Unlock()

	deadline := time.Now().Add(timeout)
	for _, s := range subscriptions {
		awaitClosed(s.drained, time.Until(deadline))
	}

	for _, s := range subscriptions {
		if !isClosed(s.drained) {
			s.disconnect()
		}
	}
}

// requeueOrRetain requeues a message that the handler has not received. If the subscriber cannot requeue it,
// the message waits in s.unsent for storeRemaining.
func (s *subscription) requeueOrRetain(msg *message.Message) {
	if s.plan.transport.CannotRequeue() && delivery.StoredOf(msg) == nil {
		s.unsent = append(s.unsent, msg)
		return
	}
	s.requeue(msg)
}

// storeRemainingTimeout limits storeRemaining. It is shorter than closeMargin in router.go, the 5 seconds by which
// Watermill's close timeout exceeds Config.CloseTimeout.
const storeRemainingTimeout = 4 * time.Second

// storeRemaining keeps a subscriber that cannot requeue from losing its last messages, and does nothing for other
// subscribers. It passes the messages in s.unsent to sendForStorage, and then those that still arrive until the
// subscriber closes its channel. It waits until the stages have acked or nacked them.
//
// All of that is limited by storeRemainingTimeout. If a message is still unsettled then, storeRemaining closes the
// subscriber's connection, so that the broker requeues it.
func (s *subscription) storeRemaining() {
	if !s.plan.transport.CannotRequeue() {
		return
	}

	s.registerAsDiscarding()

	// s.ctx is usually canceled already, but the stages need a live context to store the messages.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(s.ctx), storeRemainingTimeout)
	defer cancel()
	defer s.disconnectIfUnsettled()

	for _, msg := range s.unsent {
		s.sendForStorage(ctx, msg)
	}
	s.unsent = nil

	for {
		select {
		case msg, open := <-s.in:
			if !open {
				deadline, _ := ctx.Deadline()
				s.awaitSettled(time.After(time.Until(deadline)))
				return
			}

			s.addHandlerValues(msg)
			s.sendForStorage(ctx, msg)

		case <-ctx.Done():
			return
		}
	}
}

// sendForStorage sends msg to the pipeline so that the stages store it in the retry queue instead of running the
// handler. It requests that with the flag NearDeliveryLimit, which has this effect whatever the broker's limit is. If
// the inbox cannot store messages, the flag stays unset, and the handler runs. sendForStorage requeues the message if
// ctx is canceled first.
func (s *subscription) sendForStorage(ctx context.Context, msg *message.Message) {
	// watermill-amqp emits spurious empty messages while its channel closes. They must not be stored.
	if delivery.IsPhantom(msg) {
		s.requeue(msg)
		return
	}

	// The message's own context was canceled with the subscription, so only its values are used.
	msg.SetContext(ctxvalue.WithValuesOf(ctx, context.WithoutCancel(msg.Context())))
	s.beginDelivery(msg)
	delivery.FromContext(msg.Context()).NearDeliveryLimit = s.canStore

	sent := newSentMessage(msg)
	select {
	case s.out <- msg:
		s.trackInFlight(sent)
	case <-ctx.Done():
		s.requeue(msg)
	}
}

// disconnectIfUnsettled makes the broker requeue the messages of handlers that are still running.
// Closing the subscriber would nack them.
func (s *subscription) disconnectIfUnsettled() {
	for _, m := range s.inFlight {
		if m.fromBroker && !isSettled(m.Message) && s.plan.transport.Disconnect != nil {
			s.plan.transport.Disconnect()
			return
		}
	}
}
