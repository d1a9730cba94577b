package router

import (
	"github.com/ThreeDotsLabs/watermill"

	"github.com/watermill-inbox/watermill-inbox/internal/broker"
)

// warnOfSharedQueue reports that the handler consumes the watermill-amqp queue of another running handler, so that each
// misses the other's messages. Package rabbitmq makes that check for its own subscribers.
func (h *handler) warnOfSharedQueue() {
	if h.queue.Name == "" {
		return
	}

	for _, other := range h.router.runningHandlers() {
		// Workers without an inbox can share a queue on purpose.
		needsEveryMessage := h.plan.hasInbox || other.plan.hasInbox
		if other == h || other.queue != h.queue || !needsEveryMessage {
			continue
		}

		// Both handlers must accept the risk, because they subscribe in random order.
		for _, affected := range []*handler{h, other} {
			logger := affected.plan.spec.cfg.warningPolicy(h.warningPolicy).Attach(h.router.logger)
			broker.LogQueueShared.Log(logger, affected.logFields().Add(watermill.LogFields{"queue": h.queue.Name}))
		}
	}
}
