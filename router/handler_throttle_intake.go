package router

import (
	"github.com/ThreeDotsLabs/watermill"

	"github.com/watermill-inbox/watermill-inbox/internal/consume/transport"
	"github.com/watermill-inbox/watermill-inbox/router/internal/throttled"
)

// An intake is a handler that stores a broker's messages for a throttled consumer; see throttle.Intake.
// Package throttle reads the settings of that handler through the methods in this file.

var _ throttled.Handler = (*handler)(nil)

// Logger implements [throttled.Handler].
func (h *handler) Logger() watermill.LoggerAdapter { return h.logger }

// Service implements [throttled.Handler].
func (h *handler) Service() string { return h.router.cfg.Service }

// KeepsOrder implements [throttled.Handler].
func (h *handler) KeepsOrder() bool {
	p := &h.plan
	subscriberOrdersKeys := p.ordersByKey && p.spec.cfg.Ordered != Off
	return p.ordering == transport.Ordered || p.spec.cfg.OrderingKey != nil || subscriberOrdersKeys
}
