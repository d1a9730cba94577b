package router

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/internal/broker"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
)

// When a process crashes, each of its prefetched messages moves closer to the broker's delivery
// limit. At startup, a subscriber therefore moves the messages that are near that limit into the
// inbox, which is called a rescue; see [broker.Rescue]. The router delays the handlers until all
// subscribers have done so, and completes the rescue at shutdown.

// rescueTimeout limits how long startup waits for subscribers to move messages near the delivery
// limit into the inbox, for example if the database is unavailable.
const rescueTimeout = 30 * time.Second

// offerRescue registers a subscriber's rescue, so that the handlers wait for it. It implements
// [broker.Handshake.OnRescue].
//
// The result tells the subscriber whether the inbox can store its messages: Planned is an immediate prediction, and
// CanStore waits for the final answer. The subscriber calls EndScan when it has finished, which closes s.rescueDone.
// offerRescue returns nil once the router's Subscribe call has returned.
func (s *subscription) offerRescue() *broker.Rescue {
	if s.request.returned.Load() {
		return nil
	}

	done := make(chan struct{})
	s.rescueDone.Store(&done)

	r := s.router
	r.mu.Lock()
	defer r.mu.Unlock()

	// Drop the finished rescues, so that the list does not grow with each handler that is added.
	r.rescues = slices.DeleteFunc(r.rescues, isClosed)
	r.rescues = append(r.rescues, done)

	// guard.subscribe sets canStore after the subscriber's Subscribe has returned, and then closes prepared.
	awaitCanStore := func(ctx context.Context) bool {
		select {
		case <-s.prepared:
			return s.canStore
		case <-ctx.Done():
			return false
		}
	}

	return &broker.Rescue{
		Planned:  s.predictCanStore(),
		CanStore: awaitCanStore,
		EndScan:  sync.OnceFunc(func() { close(done) }),
	}
}

// predictCanStore predicts s.canStore while the subscriber subscribes.
func (s *subscription) predictCanStore() bool {
	predicted := s.router.predictPlan(s.request.spec)
	return predicted.receivesStored
}

// needsRescue reports whether the subscriber has marked msg as near the broker's delivery limit.
func (s *subscription) needsRescue(msg *message.Message) bool {
	return s.rescueDone.Load() != nil && delivery.BrokerInfoIn(msg.Context()).NearDeliveryLimit
}

// finishRescue continues the startup rescue of a subscription that is ending, for up to half of the close timeout.
// Otherwise a series of quick restarts would exhaust the delivery limit.
//
// [subscription.pump] has returned, so finishRescue itself sends the messages near the delivery limit to the stages,
// which store them without running the handler.
func (s *subscription) finishRescue() {
	ctx, cancel := context.WithTimeout(s.ctx, s.router.cfg.CloseTimeout/2)
	defer cancel()

	done := s.rescueDone.Load()
	if done == nil {
		return
	}

	for !isClosed(*done) && ctx.Err() == nil {
		select {
		case <-*done:
		case <-ctx.Done():
		case msg, open := <-s.in:
			if !open {
				return
			}

			s.addHandlerValues(msg)

			// The subscription is ending, so an ordinary message is not handled any more. finishRescue stops receiving
			// at the first such message.
			if !s.needsRescue(msg) {
				s.requeue(msg)
				return
			}

			s.beginDelivery(msg)
			s.send(ctx, nil, msg) // no abort channel, because the router may be closing already
		}
	}
}

// awaitSubscriptionsAndRescues blocks until every handler has subscribed and every subscriber has finished its rescue.
// A handler that crashed the process before that would move the prefetched messages of all handlers closer to their
// delivery limit.
//
// It returns earlier after rescueTimeout or when the subscription ends.
func (s *subscription) awaitSubscriptionsAndRescues() {
	// Do not delay an in-process subscriber. A GoChannel can block a later Subscribe call until
	// this handler has acked its message, so the two would wait for each other.
	if s.plan.transport.InProcess {
		return
	}

	if !s.router.mayRescue() {
		return
	}

	ctx, cancel := context.WithTimeout(s.ctx, rescueTimeout)
	defer cancel()

	awaitAll(ctx, s.ending, s.router.Running())
	s.router.awaitRescues(ctx, s.ending)
}

// mayRescue reports whether any subscriber may move messages near the delivery limit into the
// inbox. That is so if one has called [broker.OfferRescue], or if a registered handler's
// subscriber is of a kind that may still call it.
func (r *Router) mayRescue() bool {
	r.mu.Lock()
	offered := len(r.rescues) > 0
	registered := r.registeredSpecs
	r.mu.Unlock()

	// A subscriber that has not subscribed yet counts if it has a method to requeue, as that of package rabbitmq
	// does.
	mayOffer := func(spec handlerSpec) bool { return spec.subscriberTraits().Requeue != nil }
	return offered || slices.ContainsFunc(registered, mayOffer)
}

// awaitRescues blocks until the subscribers that have subscribed so far have moved their messages
// near the delivery limit into the inbox. It returns early if ctx is canceled or abort is closed.
func (r *Router) awaitRescues(ctx context.Context, abort <-chan struct{}) {
	r.mu.Lock()
	rescues := slices.Clone(r.rescues)
	r.mu.Unlock()

	awaitAll(ctx, abort, rescues...)
}
