package router

import (
	"slices"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/introspect"
	"github.com/watermill-inbox/watermill-inbox/internal/introspect/unwrap"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// inboxPublisher is implemented by the result of inboxstore.NewPublisher.
type inboxPublisher interface {
	// AcceptsFor reports whether the publisher stores the messages of topic for a consumer of the inbox that uses work.
	AcceptsFor(work *uow.UnitOfWork, topic, consumer string) bool
}

// newLoopback returns what the stores need to reject a message that the handler sends to itself. It returns nil if the
// handler has no inbox, and would therefore receive that message.
func (h *handler) newLoopback() *delivery.Loopback {
	if !h.plan.hasInbox {
		return nil
	}

	loopback := &delivery.Loopback{
		Logger:         h.logger,
		MessageID:      h.plan.spec.cfg.MessageID,
		IdempotencyKey: h.plan.spec.cfg.IdempotencyKey,
	}

	routes := h.router.cfg.routes()
	leadsToInbox := func(r route) bool {
		_, ok := r.publisher.(inboxPublisher)
		return ok
	}
	if slices.ContainsFunc(routes, leadsToInbox) {
		loopback.ForwardsTo = func(topic, consumer string) bool {
			publisher, ok := routeOf(routes, topic).publisher.(inboxPublisher)
			return ok && publisher.AcceptsFor(h.router.cfg.UnitOfWork, topic, consumer)
		}
	}

	return loopback
}

// chooseLoopbackTopic returns the topic on which an outgoing message can return to the handler through its broker, or ""
// if there is none. p.hasOutbox must be set.
func (p *plan) chooseLoopbackTopic(cfg Config) string {
	spec := p.spec

	// A handler of the durable inbox does not read the broker's topic of the same name, and so can relay to it.
	if p.transport.ReadsInbox || spec.inboxConsumer != "" {
		return ""
	}

	// The route has no publisher if another process forwards the topic, and that one's broker is unknown.
	var publishers []message.Publisher
	if cfg.Outbox != nil {
		publishers = append(publishers, routeOf(cfg.routes(), spec.topic).publisher)
	}
	if !p.hasOutbox && spec.publishTopic == spec.topic {
		publishers = append(publishers, spec.publisher)
	}

	mayReachSubscriber := func(publisher message.Publisher) bool {
		return !introspect.BrokersDiffer(unwrapped(publisher), unwrapped(spec.subscriber()))
	}
	if len(publishers) == 0 || slices.ContainsFunc(publishers, mayReachSubscriber) {
		return spec.topic
	}
	return ""
}

// unwrapped returns the publisher or subscriber inside all known wrappers of v, or nil if v is nil.
func unwrapped[T any](v T) any {
	layers := unwrap.Layers(v)
	if len(layers) == 0 {
		return nil
	}
	return layers[len(layers)-1]
}
