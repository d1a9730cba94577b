package router

import (
	"cmp"
	"context"

	"github.com/watermill-inbox/watermill-inbox/internal/broker"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/introspect"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
)

// This file names the messages that a handler receives in order. The outbox and an intake preserve that order.

var _ delivery.OrderedHandler = (*handler)(nil)

// Sequence implements [delivery.OrderedHandler].
func (h *handler) Sequence(d *delivery.Delivery, isCause bool) delivery.Sequence {
	p := &h.plan
	if p.spec.cfg.Ordered == Off {
		return delivery.Sequence{}
	}

	key := h.orderKeyOf(d)

	// Any message of a batch may have caused the outgoing message, so only a key for the whole topic keeps its order.
	hasOrder := key != "" || p.ordering == broker.Ordered || p.spec.cfg.OrderingKey != nil
	if p.mode == execBatch && !isCause && hasOrder {
		key = rowformat.TopicKey(p.spec.topic)
	}

	return delivery.Sequence{Consumer: p.name, Key: key}
}

// orderKeyOf is like brokerOrderKey, but also accepts a stored message. A retry or a paused message has the same key as
// on its delivery from the broker.
func (h *handler) orderKeyOf(d *delivery.Delivery) string {
	stored := d.Stored
	switch {
	case stored == nil:
		return h.brokerOrderKey(d)
	case rowformat.CanBlock(stored.OrderingKey):
		return stored.OrderingKey
	case stored.Broker && !h.plan.transport.OrdersRecordsByKey:
		// With Retry.Aside or a Joiner, an ordered subscriber's message is stored without the key of its topic.
		return h.brokerOrderKey(d)
	}

	return ""
}

// brokerOrderKey returns a key that the broker's message with the context ctx shares with all messages that the handler
// receives in order with it. It returns "" if the message has no such order.
func (h *handler) brokerOrderKey(ctx context.Context) string {
	p := &h.plan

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
