package router

import (
	"github.com/ThreeDotsLabs/watermill"

	"github.com/watermill-inbox/watermill-inbox/internal/consume/transport"
)

// Logger implements [throttled.Handler].
func (h *handler) Logger() watermill.LoggerAdapter { return h.logger }

// KeepsOrder implements [throttled.Handler].
func (h *handler) KeepsOrder() bool {
	p := &h.plan
	return p.ordering == transport.Ordered || p.spec.cfg.OrderingKey != nil || p.byKey && p.spec.cfg.Ordered != Off
}
