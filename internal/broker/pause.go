package broker

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
)

// PauseHoldLimit is the longest time for which a paused message stays unacked. A prefetched message can
// wait as long again for its turn, and the sum must stay below RabbitMQ's timeout of 30 minutes.
const PauseHoldLimit = 10 * time.Minute

// Suspension tells a subscription when to stop consuming, so that the backlog of a paused consumer
// stays in the broker.
type Suspension struct {
	// RetainsBacklog is set if the broker retains the backlog while nothing consumes it. Otherwise the messages could
	// expire or be dropped there, so the subscription is never suspended.
	RetainsBacklog bool
	// Requeue nacks a message so that the broker redelivers it instead of dead-lettering it. The pause stages call it
	// for a message that they can hold no longer.
	Requeue func(*message.Message)

	routerPaused func() bool                 // reports whether the handler's consumer is paused; nil without package router
	chainPaused  atomic.Pointer[func() bool] // the argument of SuspendWhile, until it returns false
}

type suspensionKey struct{}

// OfferSuspension connects s to the router, if ctx has a [Handshake]. The subscriber must derive its
// message contexts from the result, so that middleware.Chain can find s.
func OfferSuspension(ctx context.Context, s *Suspension) context.Context {
	if h := handshakeIn(ctx); h != nil && h.OnSuspension != nil {
		s.routerPaused = h.OnSuspension()
	}
	return context.WithValue(ctx, suspensionKey{}, s)
}

// SuspensionIn returns the Suspension of the subscription that delivered a message, or nil.
func SuspensionIn(ctx context.Context) *Suspension {
	s, _ := ctx.Value(suspensionKey{}).(*Suspension)
	return s
}

// SuspendWhile makes Active report true until paused returns false, provided that s.RetainsBacklog is set. It does not
// block, and replaces the function of an earlier call. middleware.Chain calls it when it finds a paused message,
// because it has no router that could report the pause.
func (s *Suspension) SuspendWhile(paused func() bool) { s.chainPaused.Store(&paused) }

// Active reports whether the subscription should stop consuming. It also forgets the function from SuspendWhile once
// that function returns false.
func (s *Suspension) Active() bool {
	if !s.RetainsBacklog {
		return false
	}

	if paused := s.chainPaused.Load(); paused != nil {
		if (*paused)() {
			return true
		}
		s.chainPaused.CompareAndSwap(paused, nil) // keeps a function that SuspendWhile has stored in the meantime
	}

	return s.routerPaused != nil && s.routerPaused()
}

// KeepsBacklog reports whether the subscriber reads a log, which has no delivery limit and keeps unacked messages in
// order. The messages of a paused consumer can then wait in the broker instead of being stored in the inbox.
func (t *Traits) KeepsBacklog() bool {
	return t.Partitioned || t.OrdersRecordsByKey || t.DeliversSerially
}

// NackMayDiscard reports whether a subscriber with this name has a setting with which a nack removes the message from
// its queue. That setting is Consume.NoRequeueOnNack of watermill-amqp. middleware.Chain knows only the subscriber's
// name, so it must assume that the setting is on.
func NackMayDiscard(name string) bool { return name == amqpName }
