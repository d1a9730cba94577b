package router

import (
	"cmp"
	"context"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/pipeline"
	"github.com/watermill-inbox/watermill-inbox/internal/transport"
	"github.com/watermill-inbox/watermill-inbox/middleware"
)

// This file protects the messages of a subscriber that cannot requeue, such as watermill-amqp with
// NoRequeueOnNack. While the subscription lasts, a message stays unacked instead of being nacked. When it
// ends, the message is stored in the retry queue, because closing the subscriber would nack it too. If
// that is impossible, the router closes the subscriber's connection, so that the broker requeues the message.

// expectsRedelivery reports whether the router relies on the broker to deliver a message again after err.
func (h *handler) expectsRedelivery(err error) bool {
	return h.stages.RequeueAll || inbox.Transient(err)
}

func (h *handler) redelivery() pipeline.Redelivery {
	p := &h.plan
	r := pipeline.Redelivery{NackHold: p.holdLimit(), Ending: h.ending, Stores: p.inbox}
	if p.transport.CannotRequeue() {
		r.Discards = func(context.Context, error, error) bool { return true }
	}
	return r
}

// cannotRequeue implements [transport.Handshake.CannotRequeue].
func (s *subscription) cannotRequeue() bool {
	if s.request.done.Load() {
		return false
	}
	traits := s.request.spec.inspect()
	return traits.CannotRequeue()
}

// holdLimit returns how long a message from the broker may stay unacked.
func (p *plan) holdLimit() time.Duration {
	limit := cmp.Or(p.transport.HoldLimit, transport.ShortHold)
	if p.spec.cfg.Joiner != nil {
		return min(limit, transport.TransactionHold)
	}
	return limit
}

// disconnect requeues a broker's message that is about to be nacked, if the nack would discard it.
// This is the last resort, because it affects all users of the connection.
func (h *handler) disconnect(msg *message.Message) {
	t := &h.plan.transport
	if t.Disconnect != nil && t.Requeue == nil && !middleware.IsPhantom(msg) && delivery.StoredOf(msg) == nil {
		t.Disconnect()
	}
}

// abandon cancels a subscription that has not started. If Run is about to close the subscriber, the
// subscriber could nack a prefetched message before the router receives it.
func (s *subscription) abandon() {
	s.cancel()
	if t, r := &s.plan.transport, s.router; t.Disconnect != nil && t.Requeue == nil && (!r.IsRunning() || r.isClosing()) {
		t.Disconnect()
	}
}

// giveBack requeues a message that the handler has not received, or keeps it for saveRemaining.
func (s *subscription) giveBack(msg *message.Message) {
	if s.plan.transport.CannotRequeue() && delivery.StoredOf(msg) == nil {
		s.unsent = append(s.unsent, msg)
		return
	}
	s.requeue(msg)
}

// saveTimeout limits saveRemaining. It is shorter than the margin by which Watermill's close timeout
// exceeds Config.CloseTimeout.
const saveTimeout = 4 * time.Second

// saveRemaining receives the last messages of a canceled subscription that cannot requeue them. The
// pipeline stores them in the retry queue. If it cannot, it runs the handler.
func (s *subscription) saveRemaining() {
	if !s.plan.transport.CannotRequeue() {
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(s.ctx), saveTimeout)
	defer cancel()
	defer func() { // closing the subscriber nacks the messages of handlers that are still running
		for _, m := range s.inFlight {
			if m.fromBroker && !settled(m.Message) && s.plan.transport.Disconnect != nil {
				s.plan.transport.Disconnect()
				return
			}
		}
	}()
	save := func(msg *message.Message) {
		if middleware.IsPhantom(msg) {
			s.requeue(msg)
			return
		}
		msg.SetContext(delivery.WithValuesOf(ctx, context.WithoutCancel(msg.Context())))
		s.beginDelivery(msg)
		delivery.In(msg.Context()).Rescue = s.stores
		sent := newPassed(msg)
		select {
		case s.out <- msg:
			s.track(sent)
		case <-ctx.Done():
			s.requeue(msg)
		}
	}
	for _, msg := range s.unsent {
		save(msg)
	}
	for s.unsent = nil; ; {
		select {
		case msg, open := <-s.in:
			if !open {
				deadline, _ := ctx.Deadline()
				s.awaitSettled(time.After(time.Until(deadline)))
				return
			}
			save(msg)
		case <-ctx.Done():
			return
		}
	}
}
