package router

import (
	"context"
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/delivery/inprocess"
	"github.com/watermill-inbox/watermill-inbox/internal/introspect/unwrap"
)

// stoppedHandlerGrace is how long the outbox retains the messages of a handler that was stopped individually. Stopping
// the last handler closes the router, and an application may stop its handlers just before it calls Close. In both
// cases, the backlog must not be published to a channel that no longer has a subscriber.
const stoppedHandlerGrace = time.Second

// acksToForwarders reports whether the forwarders wait for the handler's acks: it has an inbox and reads a GoChannel.
func (p *plan) acksToForwarders() bool {
	// A FanOut acks its source before the handler runs.
	return p.hasInbox && p.transport.QueuesInMemory() && !p.transport.IsFanOut
}

// holdBackMessages keeps the messages of a new handler in the outbox until it has subscribed. Another router that shares
// the channel and the outbox can start earlier, and its forwarder would publish the backlog to no one.
func (p *plan) holdBackMessages() {
	if p.acksToForwarders() {
		inprocess.Hold(p.spec.name, p.spec.topic, unwrap.Layers(p.spec.subscriber()))
	}
}

// registerReceiver makes the forwarders wait for the handler's acks, if it has an inbox and reads a GoChannel. It must
// be called before Subscribe returns to Watermill, because the forwarders can start immediately afterward.
func (s *subscription) registerReceiver() {
	p := &s.plan
	r := s.router

	defer inprocess.Release(p.spec.name, p.spec.topic, unwrap.Layers(p.spec.subscriber()))
	if !p.acksToForwarders() {
		return
	}

	receiver := inprocess.Register(inprocess.Subscription{
		Topic:    p.spec.topic,
		Layers:   unwrap.Layers(p.spec.subscriber()),
		Stopping: s.ending,
		Ended:    s.ctx.Done(),
	})
	s.receiver = receiver

	context.AfterFunc(s.ctx, func() {
		// The forwarders outlast the handlers in a shutdown, and must leave their messages in the outbox.
		awaitClosed(r.closing, stoppedHandlerGrace)
		if r.isClosing() {
			<-r.done
		}
		receiver.Unregister()
	})
}
