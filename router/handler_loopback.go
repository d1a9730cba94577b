package router

import (
	"slices"

	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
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

// brokerTopic returns the topic from which the handler receives a broker's messages. It returns "" for a handler of the
// durable inbox, which does not read the broker's topic of the same name, and so can relay to it.
func (p *plan) brokerTopic() string {
	if p.transport.ReadsInbox || p.spec.inboxConsumer != "" {
		return ""
	}
	return p.spec.topic
}
