package router

import (
	"cmp"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/internal/broker"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/introspect"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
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
func (h *handler) OrderingKeyOf(msg *message.Message) string {
	p := &h.plan
	ctx := msg.Context()

	if d := delivery.FromContext(ctx); d != nil && d.Ordering.ApplicationKey != "" {
		return d.Ordering.ApplicationKey
	}
	if p.ordering != broker.Ordered {
		return ""
	}

	record := cmp.Or(introspect.RecordIn(ctx), introspect.WatermillRecord(ctx))
	switch {
	case record == nil:
		// This also covers the message groups that the router cannot see, such as those of a FIFO queue.
		return rowformat.TopicKey(p.spec.topic)
	case !p.transport.OrdersRecordsByKey, p.spec.cfg.Ordered == On, p.retry.Aside == Off:
		return rowformat.PartitionKey(p.spec.topic, record.Partition)
	case p.spec.cfg.OrderingKey != nil:
		return "" // that function replaces the record's key, and has returned none
	}

	return rowformat.StorableKey(string(record.Key))
}
