package throttle

import (
	"cmp"
	"sync"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/internal/broker"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/introspect"
	"github.com/watermill-inbox/watermill-inbox/internal/stage/attempts"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
	"github.com/watermill-inbox/watermill-inbox/router/internal/throttled"
)

// A throttled consumer keeps only the order of messages that share an ordering key. This file gives such a key to the
// messages that an intake receives in order.

// keepOrder sets the envelope's ordering key, unless the application has set one or has accepted the reordering.
// warned has the consumers that have logged such an acceptance. msg is the message that the intake has received.
func (t *transfer) keepOrder(msg *message.Message, warned *sync.Map) {
	t.inheritOrderingKey(warned)

	// All tenants share a topic or partition, but none may wait for another's messages. This also applies to the key
	// that a message brings from the intake's retry queue, so that it stays in order with its tenant's other messages.
	e := &t.envelope
	if e.Tenant != "" && e.OrderingKey != "" && isGeneratedKey(msg, e.OrderingKey) {
		e.OrderingKey = rowformat.StorableKey(e.OrderingKey + " of tenant " + e.Tenant)
	}
}

// isGeneratedKey reports whether key is the ordering key of the topic or partition of msg.
func isGeneratedKey(msg *message.Message, key string) bool {
	ctx := msg.Context()
	topic := message.SubscribeTopicFromCtx(ctx)
	if key == rowformat.TopicKey(topic) {
		return true
	}

	record := cmp.Or(introspect.RecordIn(ctx), introspect.WatermillRecord(ctx))
	return record != nil && key == rowformat.PartitionKey(topic, record.Partition)
}

// inheritOrderingKey gives an envelope without an ordering key the one that preserves the broker's order. If the
// application has accepted the reordering, it logs that once instead.
func (t *transfer) inheritOrderingKey(warned *sync.Map) {
	if t.envelope.OrderingKey != "" || t.brokerOrderKey == "" {
		return
	}

	if !t.mayReorder {
		t.envelope.OrderingKey = t.brokerOrderKey
		return
	}

	if _, logged := warned.LoadOrStore(t.opts.Intake.Consumer, true); !logged {
		logOrderNotKept.Log(t.logger, t.logFields())
	}
}

// brokerOrderKey returns the ordering key that preserves the order in which the broker has delivered msg, or "" if the
// subscriber is not known to keep an order.
func brokerOrderKey(msg *message.Message) string {
	ctx := msg.Context()
	if handler, ok := delivery.RouteIn(ctx).Handler.(throttled.Handler); ok {
		return handler.OrderingKeyOf(msg)
	}

	// On a plain Watermill router, only the message's context describes the subscriber.
	topic := message.SubscribeTopicFromCtx(ctx)
	if partition, found := introspect.Partition(ctx); found {
		return rowformat.PartitionKey(topic, partition)
	}
	if record := introspect.RecordIn(ctx); record != nil {
		return rowformat.StorableKey(string(record.Key))
	}

	subscriber := broker.NamedSubscriber(message.SubscriberNameFromCtx(ctx))
	if broker.Inspect(topic, attempts.DefaultMax, subscriber).Ordering == broker.Ordered {
		return rowformat.TopicKey(topic)
	}

	return ""
}
