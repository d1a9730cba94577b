package router

import (
	"cmp"
	"context"
	"strconv"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/internal/base/introspect"
	"github.com/watermill-inbox/watermill-inbox/internal/base/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/consume/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/consume/transport"
)

// hold returns the settings with which the retry queue keeps the order of messages from the broker.
func (s *subscription) hold(msg *message.Message) delivery.Hold {
	if s.plan.transport.Records {
		return s.recordHold(msg)
	}

	p, hold := &s.plan, s.orderedHold(msg)
	_, hold.Partitioned = p.transport.Partition(msg.Context())
	if hold.Partitioned {
		if hold.Key != "" && p.spec.cfg.OrderingKey == nil {
			hold.RecordKeys = s.recordKeys(introspect.WatermillRecord(msg.Context()))
		}
		return hold
	}

	hold.TopicKey = p.topicKey(hold)
	if hold.Key == "" && p.spec.cfg.Joiner == nil {
		hold.AckDelay = p.ackDelay()
		hold.Backlog = s.pausedBacklog(msg)
	}

	return hold
}

// recordHold is hold for a subscriber that has called [transport.OfferRecordOrder].
func (s *subscription) recordHold(msg *message.Message) (hold delivery.Hold) {
	p, record := &s.plan, introspect.RecordIn(msg.Context())
	hold.Arrived = delivery.ReceiptIn(msg.Context()).Arrived
	ownKeys := p.spec.cfg.OrderingKey != nil

	byPartition := p.onBackoff == failHold && (!ownKeys || p.storesKeyed) // see orderedHold
	if !byPartition && !p.usesRecordKeys() {
		return hold
	}

	// A stored message could fail without a wrapper's values, and could be overtaken without its key.
	hold.Unacked = record == nil || (!p.transport.PlainContext && introspect.HasOwnValues(msg.Context(), s.ctx))
	if hold.Unacked {
		s.logOwnValues.Do(func() { logKafkaContextValues.Log(s.router.logger, s.fields()) })
	}
	if record == nil {
		return hold
	}
	if !ownKeys {
		hold.RecordKeys = s.recordKeys(record)
	}

	hold.AckDelay = p.holdLimit()
	if byPartition {
		hold.Key = s.keyOfPartition(record.Partition)
	}

	return hold
}

func (s *subscription) recordKeys(r *introspect.Record) (none delivery.RecordKeys) {
	if len(r.Key) == 0 {
		return none
	}
	return delivery.RecordKeys{Record: rowformat.StorableKey(string(r.Key)), Partition: s.keyOfPartition(r.Partition)}
}

// keyOfPartition caches the results of partitionKey.
func (s *subscription) keyOfPartition(partition int32) string {
	key, ok := s.partitionKeys[partition]
	if !ok {
		key = partitionKey(s.plan.spec.topic, partition)
		s.partitionKeys[partition] = key
	}
	return key
}

func partitionKey(topic string, partition int32) string {
	return rowformat.StorableKey(rowformat.ImplicitOrderingKey("topic " + topic + ", partition " + strconv.Itoa(int(partition))))
}

// topicKey returns [delivery.Hold.TopicKey]. An ordered subscription with OrderingKey uses both kinds
// of keys, so it merges them only after a panic in OrderingKey; see fallbackKey.
func (p *plan) topicKey(ordered delivery.Hold) string {
	switch ownKeys := p.spec.cfg.OrderingKey != nil; {
	case ordered.Key == "" && !ownKeys:
		return ""
	case ordered.Key != "" && ownKeys:
		return unknownKey(p.spec.topic)
	}
	return cmp.Or(ordered.Key, rowformat.StorableKey(rowformat.ImplicitOrderingKey("topic "+p.spec.topic)))
}

// inboxPlan implements [transport.Handshake.InboxPlan].
func (s *subscription) inboxPlan() (plan transport.InboxPlan) {
	if !s.resolved.Load() || !s.plan.receivesStored {
		return plan
	}
	if t := &s.plan.transport; !t.Partitioned && !t.Records {
		plan.TopicKey = s.plan.topicKey(s.orderedHold(message.NewMessageWithContext(s.ctx, "", nil)))
	}
	plan.StartsLate = s.concurrencyLimit() > 0
	return plan
}

// pausedBacklog returns the backlog that a pause creates in the inbox, or nil if the subscription
// stores no paused messages or has no order to keep.
func (s *subscription) pausedBacklog(msg *message.Message) *delivery.Backlog {
	p := &s.plan
	b := &s.backlog

	if !p.receivesStored || s.router.store.pauses == nil || p.onBackoff == failHold || p.transport.Concurrent || p.transport.KeepsBacklog() {
		return nil
	}
	if p.transport.InFlight != 1 {
		b.Observe(msg)
	}
	if b.Pending() && introspect.HasOwnValues(msg.Context(), s.ctx) { // such messages are never stored
		b.SetPending(false)
	}

	return b
}

// ackDelay returns the longest delay of a blocked message's ack: at most 10 seconds, and at most
// half of the subscriber's ack deadline.
func (p *plan) ackDelay() time.Duration {
	return min(cmp.Or(p.transport.HoldLimit, transport.ShortHold), transport.ShortHold)
}

// orderedHold returns the settings with which a failed message from the broker is stored in the retry
// queue, and later messages are stored behind it. It returns the zero value if the subscription
// does not preserve the order in this way.
//
// The messages get a generated ordering key, such as "(topic orders, partition 3)". Checking that
// key costs one query even if no message has failed, which the concurrent messages of a handler
// share. The context values of watermill-kafka and OpenTelemetry spans do not prevent storing a
// message.
func (s *subscription) orderedHold(msg *message.Message) delivery.Hold {
	p, rescues := &s.plan, s.rescued.Load() != nil

	// A non-zero Hold makes every message check the retry queue on a second database connection. A
	// handler that joins its subscriber's transaction (Joiner) may have only one connection.
	if (p.onBackoff != failHold && p.onBackoff != failHoldUntilConcurrent) || p.spec.cfg.Joiner != nil {
		return delivery.Hold{}
	}

	var key string
	partition, partitioned := p.transport.Partition(msg.Context())
	switch {
	case partitioned:
		key = partitionKey(p.spec.topic, partition)
	case p.transport.Concurrent || (!p.transport.Flat && !rescues):
		return delivery.Hold{} // a key for the topic could block unrelated messages
	default:
		key = rowformat.StorableKey(rowformat.ImplicitOrderingKey("topic " + p.spec.topic))
	}

	// A failed message stays unacked in the broker instead of being stored in two cases. First, the
	// subscriber's ordering is unknown. Second, OrderingKey is set and Retry.Aside is Off: the
	// whole topic must then wait, but a stored message would block only its own key.
	unacked := p.onBackoff == failHoldUntilConcurrent || (p.spec.cfg.OrderingKey != nil && !p.storesKeyed)
	if unacked && !rescues {
		return delivery.Hold{}
	}

	if introspect.HasOwnValues(msg.Context(), s.ctx) { // a stored message could fail without them
		unacked = true
		if partitioned {
			s.logOwnValues.Do(func() { logKafkaContextValues.Log(s.router.logger, s.fields()) })
		}
	}

	return delivery.Hold{
		Key:      key,
		AckDelay: p.ackDelay(),
		Unacked:  unacked,
	}
}

// limitToAckDeadline gives msg a deadline shortly before its subscriber stops waiting for the ack.
// A slow handler then fails while its delivery can still be stored and acked. Otherwise the broker
// would redeliver the message during its backoff. This applies to NATS, and the margin is at most
// one second.
func (s *subscription) limitToAckDeadline(msg *message.Message) {
	if t := &s.plan.transport; t.CancelsAtDeadline && t.AckDeadline > 0 && s.plan.inbox {
		deadline := min(t.AckDeadline, cmp.Or(t.CancelsAfter, t.AckDeadline))
		ctx, cancel := context.WithTimeout(msg.Context(), deadline-min(deadline/10, time.Second))
		context.AfterFunc(msg.Context(), cancel)
		msg.SetContext(ctx)
	}
}

// offerKeyOrder implements [transport.Handshake.OnKeyOrder].
func (s *subscription) offerKeyOrder() transport.KeyFunc {
	if !s.hasOrderingKey() {
		return nil
	}

	s.keyOrders.Add(1)

	// the plan is not resolved yet
	topic := s.request.spec.topic
	orderingKey := s.request.spec.cfg.OrderingKey
	return func(msg *message.Message) string {
		if key, ok := s.keyOf(msg, topic, orderingKey); ok {
			return key
		}
		return transport.UnknownKey
	}
}

// hasOrderingKey implements [transport.Handshake.OnHasOrderingKey].
func (s *subscription) hasOrderingKey() bool {
	return !s.request.done.Load() && s.request.spec.cfg.OrderingKey != nil
}

// offerRecordOrder implements [transport.Handshake.OnRecordOrder].
func (s *subscription) offerRecordOrder(source string) (rules transport.RecordRules) {
	if s.request.done.Load() {
		return rules
	}

	s.request.spec.recordSource = source
	cfg, topic, ownKey := s.request.spec.cfg, s.request.spec.topic, s.offerKeyOrder()
	rules.MessageID = cfg.MessageID

	byPartition := cfg.Ordered == On || cfg.retry(s.router.cfg.Retry).Aside == Off
	if ownKey == nil && !byPartition {
		return rules
	}

	rules.KeyOf = func(msg *message.Message) (key string) {
		record := introspect.RecordIn(msg.Context())
		if ownKey != nil {
			key = ownKey(msg)
		}

		switch {
		case byPartition && (key == "" || key == transport.UnknownKey):
			return partitionKey(topic, record.Partition)
		case key == transport.UnknownKey:
			return recordKey(topic, record)
		}

		return key
	}

	return rules
}

// warnOfChangedKey logs once if key differs from the key by which the subscriber has ordered msg.
// The subscriber sees a message before its wrappers and the subscriber decorators change it.
func (h *handler) warnOfChangedKey(msg *message.Message, key string) {
	if !h.plan.byKey || key == "" {
		return
	}
	if receipt := delivery.ReceiptIn(msg.Context()); receipt.Keyed && receipt.OrderingKey != key {
		h.changedKey.Store(true)
		h.logChangedKey.Do(func() { logOrderingKeyChanged.Log(h.logger, h.fields()) })
	}
}
