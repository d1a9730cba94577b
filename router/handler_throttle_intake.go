package router

import (
	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"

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

// AcceptsWarning reports whether the router's or the handler's AcceptWarnings list event.
func (h *handler) AcceptsWarning(event string) bool {
	return h.plan.spec.cfg.warningPolicy(h.router.warningPolicy).Accepts(event)
}

// OrderingKeyOf returns a key that msg shares with all messages that the handler receives in order with it. It returns
// "" if msg, which comes from the broker, has no such order.
func (h *handler) OrderingKeyOf(msg *message.Message) string { return h.brokerOrderKey(msg.Context()) }
