package router

import (
	"cmp"
	"fmt"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/broker"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/introspect"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
)

// This file keeps messages in order if the application's OrderingKey function panics. The message's true key is
// then unknown, so it gets a key that covers every message that it might belong with: that of its Kafka record or
// partition, or one for the whole topic. Such a key can block unrelated messages, which is safer than reordering.

// callOrderingKey returns the ordering key of msg, or the key's hash if the database cannot store the key. If
// orderingKey panics, callOrderingKey logs that and ok is false. callOrderingKey runs outside the stage that turns
// panics into failed attempts, so an unrecovered panic would repeat at every redelivery, and the message would never
// become dead.
//
// A subscriber can call callOrderingKey before the plan is resolved, so the topic and the function are arguments.
func (h *handler) callOrderingKey(
	msg *message.Message, topic string, orderingKey broker.KeyFunc,
) (key string, ok bool) {
	defer func() {
		if p := recover(); p != nil {
			h.logKeyPanic(msg, topic, p)
		}
	}()

	return rowformat.StorableKey(orderingKey(msg)), true
}

// logKeyPanic logs a panic of OrderingKey, which may recur for every message.
func (h *handler) logKeyPanic(msg *message.Message, topic string, cause any) {
	fields := watermill.LogFields{"topic": topic, "message_uuid": inbox.Clean(msg.UUID, inbox.MaxID)}

	// Another goroutine may still be writing h.plan until planResolved is set.
	if h.planResolved.Load() {
		fields["consumer"] = h.plan.name
	}

	logOrderingKeyPanicked.LogRepeating(h.router.logger, fmt.Errorf("panic: %v", cause), fields)
}

// fallbackKey returns the key under which a broker's message is stored if OrderingKey panics. It
// returns "" if the message should use [delivery.OrderingPlan.DefaultKey], the key of its partition.
func (p *plan) fallbackKey(msg *message.Message) string {
	ctx := msg.Context()
	ordering := &delivery.FromContext(ctx).Ordering

	// Kafka has two subscribers, which describe a record in different context values: package kafka
	// (OrdersRecordsByKey) and watermill-kafka (Partitioned).
	record := introspect.RecordIn(ctx)
	if ordering.Partitioned {
		record = introspect.WatermillRecord(ctx)
	}

	isRecord := p.transport.OrdersRecordsByKey || ordering.Partitioned
	switch {
	case !isRecord:
		// The message may belong to any key. The inbox merges all keys of the topic into this one.
		return ordering.TopicKey
	case ordering.DefaultKey != "" && (p.spec.cfg.Ordered == On || record == nil):
		// The partition has a key. It applies if the whole partition must stay in order, or if the record's key is
		// unknown.
		return ""
	case record == nil:
		// A wrapper has replaced the context, so neither the record's key nor its partition is known.
		return unknownKey(p.spec.topic)
	}

	return recordKey(p.spec.topic, record)
}

// recordKey returns the key of a record, or that of its partition if it has none.
func recordKey(topic string, r *introspect.Record) string {
	return cmp.Or(rowformat.StorableKey(string(r.Key)), rowformat.PartitionKey(topic, r.Partition))
}

// unknownKey returns an ordering key for the messages of a topic whose OrderingKey has panicked.
func unknownKey(topic string) string {
	return rowformat.StorableKey(rowformat.ImplicitOrderingKey("topic " + topic + ", unknown key"))
}
