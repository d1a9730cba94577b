package router

import (
	"github.com/ThreeDotsLabs/watermill"

	"github.com/watermill-inbox/watermill-inbox/internal/consume/transport"
	"github.com/watermill-inbox/watermill-inbox/router/internal/throttled"
)

// An intake is a handler that stores a broker's messages for a throttled consumer; see throttle.Intake.
// Package throttle reads the settings of that handler through the methods in this file.

var _ throttled.Handler = (*handler)(nil)

// Logger returns the logger for the intake's warnings, which applies the handler's AcceptWarnings.
func (h *handler) Logger() watermill.LoggerAdapter { return h.logger }

// Service returns Config.Service. The intake omits that prefix from the idempotency keys that it derives from its
// consumer's name, so that adding the prefix does not change them.
func (h *handler) Service() string { return h.router.cfg.Service }

// KeepsOrder reports whether the handler receives its messages in order, or each key in order. The intake then
// warns if it stores a message without an ordering key, because the throttled consumer would lose that order.
func (h *handler) KeepsOrder() bool {
	p := &h.plan
	subscriberOrdersKeys := p.ordersByKey && p.spec.cfg.Ordered != Off
	return p.ordering == transport.Ordered || p.spec.cfg.OrderingKey != nil || subscriberOrdersKeys
}
