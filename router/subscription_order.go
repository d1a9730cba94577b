package router

import (
	"cmp"
	"context"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/internal/broker"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/introspect"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
)

// This file decides how a subscription keeps a broker's messages in order after one of them has failed.
// The failed message either stays unacked, or is stored in the retry queue under an ordering key, where
// later messages with that key are stored behind it. A [delivery.OrderingPlan] passes the choice to the stages.
//
// plan.onBackoff says how a failed message waits. With failHold, it blocks later messages. With failStore, it is
// stored in the retry queue. failHoldUntilConcurrent changes from the first to the second when the subscriber turns
// out to deliver concurrently. A generated key is an ordering key that names a topic or a partition.
//
// Kafka has two subscribers. Package kafka orders by record key (Traits.OrdersRecordsByKey), and watermill-kafka has
// one message in flight per partition (Traits.Partitioned).

// orderingPlanFor returns the ordering plan for msg, a message from the broker. The stages read it to decide whether msg is
// stored or stays unacked, if it fails or must wait behind a stored message. orderingPlanFor can also update s.pausedBacklog.
func (s *subscription) orderingPlanFor(msg *message.Message) delivery.OrderingPlan {
	if s.plan.transport.OrdersRecordsByKey {
		return s.recordOrderingPlan(msg)
	}

	p := &s.plan
	ordering := s.sequentialOrderingPlan(msg)
	_, ordering.Partitioned = p.transport.Partition(msg.Context())
	if ordering.Partitioned {
		// The subscriber is watermill-kafka. In a rolling deployment, a replica that uses package kafka may have stored
		// earlier messages under their record's key. RecordKeys lets the inbox keep those messages and this one
		// together.
		if ordering.DefaultKey != "" && p.spec.cfg.OrderingKey == nil {
			ordering.RecordKeys = s.recordKeys(introspect.WatermillRecord(msg.Context()))
		}
		return ordering
	}

	ordering.TopicKey = p.topicKey(ordering)

	// Without a generated key, later messages may overtake a failed message. They still must not overtake the messages
	// that a pause has stored in the inbox, which Backlog tracks. A handler with a Joiner is excluded for the reason
	// that sequentialOrderingPlan gives.
	if ordering.DefaultKey == "" && p.spec.cfg.Joiner == nil {
		ordering.AckDelay = p.ackDelay()
		ordering.Backlog = s.updatePausedBacklog(msg)
	}

	return ordering
}

// recordOrderingPlan is orderingPlanFor for a subscriber that has called [broker.OfferRecordOrder], as that of package kafka does.
// It logs once if the message's context keeps a failed message from being stored.
func (s *subscription) recordOrderingPlan(msg *message.Message) delivery.OrderingPlan {
	p := &s.plan
	record := introspect.RecordIn(msg.Context())
	ordering := delivery.OrderingPlan{ArrivedAt: delivery.BrokerInfoIn(msg.Context()).ArrivedAt}

	// byPartition means that a failed message is stored, and that a message without an ordering key gets the key of
	// its partition. That is not possible with OrderingKey and Retry.Aside off, where storesKeyedFailures is false. The
	// whole partition must then wait, but a stored message would block only its own key, so the message stays unacked.
	hasOrderingKey := p.spec.cfg.OrderingKey != nil
	byPartition := p.onBackoff == failHold && (!hasOrderingKey || p.storesKeyedFailures)

	// The remaining fields serve only the keys that the router derives from the record.
	if !byPartition && !p.usesRecordKeys() {
		return ordering
	}

	// The message stays unacked instead of being stored in two cases. If a wrapper has hidden the record, its key
	// is unknown, and later messages could overtake the stored one. If a wrapper has added context values, the
	// retry would lack them, and could fail.
	mayHaveAddedValues := !p.transport.LacksForeignContextValues
	ordering.LeavesUnacked = record == nil || (mayHaveAddedValues && introspect.HasOwnValues(msg.Context(), s.ctx))
	if ordering.LeavesUnacked {
		s.logContextValuesOnce.Do(func() { logKafkaContextValues.Log(s.router.logger, s.logFields()) })
	}
	if record == nil {
		return ordering
	}

	if !hasOrderingKey {
		ordering.RecordKeys = s.recordKeys(record)
	}

	// The ack of a record that is stored behind another is delayed, so that the topic's backlog does not move into the
	// database. Unlike ackDelay, this delay can last as long as a record may stay unacked.
	ordering.AckDelay = p.holdLimit()
	if byPartition {
		ordering.DefaultKey = s.cachedPartitionKey(record.Partition)
	}

	return ordering
}

// recordKeys returns the ordering keys under which a record can be stored. A record without a key has none.
func (s *subscription) recordKeys(record *introspect.Record) delivery.RecordKeys {
	if len(record.Key) == 0 {
		return delivery.RecordKeys{}
	}

	return delivery.RecordKeys{
		Record:    rowformat.StorableKey(string(record.Key)),
		Partition: s.cachedPartitionKey(record.Partition),
	}
}

// cachedPartitionKey returns the key of a partition, and saves it in s.partitionKeys so that it is not built again
// for each record.
func (s *subscription) cachedPartitionKey(partition int32) string {
	key, ok := s.partitionKeys[partition]
	if !ok {
		key = rowformat.PartitionKey(s.plan.spec.topic, partition)
		s.partitionKeys[partition] = key
	}
	return key
}

// topicKey returns [delivery.OrderingPlan.TopicKey], or "" if the subscription uses no ordering keys. ordered is the
// result of sequentialOrderingPlan.
//
// A deployment can add or remove OrderingKey while messages are stored. Some of the topic's messages then have the
// generated key, and others have the application's keys. The inbox keeps their order by giving all of them the key
// that topicKey returns.
func (p *plan) topicKey(ordered delivery.OrderingPlan) string {
	hasGeneratedKey := ordered.DefaultKey != ""
	hasOrderingKey := p.spec.cfg.OrderingKey != nil

	switch {
	case hasGeneratedKey && hasOrderingKey:
		// The subscription uses both kinds of keys, so a stored message with the generated key is no sign of a changed
		// deployment. Return the key that fallbackKey gives a message after a panic in OrderingKey. The inbox then puts
		// the topic's messages under one key only after such a panic.
		return unknownKey(p.spec.topic)
	case hasGeneratedKey, hasOrderingKey:
		return cmp.Or(ordered.DefaultKey, rowformat.TopicKey(p.spec.topic))
	default:
		return ""
	}
}

// inboxPlan returns the handler's settings that the subscriber of its stored messages must obey. It
// implements [broker.Handshake.InboxPlan].
func (s *subscription) inboxPlan() (plan broker.InboxPlan) {
	// The plan must not be read before planResolved is set.
	if !s.planResolved.Load() {
		return plan
	}

	if t := &s.plan.transport; s.plan.receivesStored && !t.Partitioned && !t.OrdersRecordsByKey {
		// Without partitions, every message has the same generated key, so an empty message shows it.
		sample := message.NewMessageWithContext(s.ctx, "", nil)
		plan.TopicKey = s.plan.topicKey(s.sequentialOrderingPlan(sample))
	}

	// If stored messages share a concurrency limit with the broker's messages, a delivered message can still wait for a
	// slot. StartsLate tells the subscriber that a delivery does not mean that the handler has started.
	plan.StartsLate = s.concurrencyLimit() > 0
	return plan
}

// updatePausedBacklog returns the record of the messages that a pause has stored in the inbox, behind which later
// messages must wait. It returns nil if the subscription stores no paused messages or has no order to keep. It also
// updates that record with what msg shows about the subscriber.
func (s *subscription) updatePausedBacklog(msg *message.Message) *delivery.Backlog {
	p := &s.plan

	storesPaused := p.receivesStored && !p.transport.KeepsBacklog()

	// A backlog is tracked only if messages arrive one at a time, and may overtake a failed message.
	needsBacklog := storesPaused && p.onBackoff != failHold && !p.transport.Concurrent
	if !needsBacklog {
		return nil
	}

	// The subscriber may turn out to deliver concurrently, and then has no order to keep.
	backlog := &s.pausedBacklog
	if p.transport.InFlight != 1 {
		backlog.RecordArrival(msg)
	}

	// A pause never stores a message to whose context the subscriber or a wrapper has added values, because the inbox
	// would lose those values. Such a subscriber therefore leaves no backlog.
	if backlog.Pending() && introspect.HasOwnValues(msg.Context(), s.ctx) {
		backlog.SetPending(false)
	}

	return backlog
}

// ackDelay returns the longest delay of a blocked message's ack: at most 10 seconds, and at most
// half of the subscriber's ack deadline.
//
// A blocked message is one that was stored behind an earlier message with its key. Delaying its ack slows the
// subscriber down, so that the broker's whole backlog does not move into the database.
func (p *plan) ackDelay() time.Duration {
	return min(cmp.Or(p.transport.HoldLimit, broker.ShortHoldLimit), broker.ShortHoldLimit)
}

// sequentialOrderingPlan returns the settings with which a failed message from the broker is stored in the retry
// queue, and later messages are stored behind it. It returns the zero value if the subscription
// does not preserve the order in this way.
//
// The messages get a generated ordering key, such as "(topic orders, partition 3)". Checking that key costs one query
// even if no message has failed. The concurrent messages of a handler share that query. The context values of
// watermill-kafka and OpenTelemetry spans do not prevent storing a message.
func (s *subscription) sequentialOrderingPlan(msg *message.Message) delivery.OrderingPlan {
	p := &s.plan

	// If the subscriber has offered a [broker.Rescue], the router stores the messages that are near the broker's
	// delivery limit. Later messages must then wait behind them, so the subscription needs a key even where failed
	// messages stay unacked.
	offersRescue := s.rescueDone.Load() != nil

	holdsFailed := p.onBackoff == failHold || p.onBackoff == failHoldUntilConcurrent
	if !holdsFailed {
		return delivery.OrderingPlan{}
	}

	// A non-zero OrderingPlan makes every message check the retry queue on a second database connection. A handler that
	// joins its subscriber's transaction (Joiner) may have only one connection.
	if p.spec.cfg.Joiner != nil {
		return delivery.OrderingPlan{}
	}

	var key string
	partition, partitioned := p.transport.Partition(msg.Context())
	switch {
	case partitioned:
		key = rowformat.PartitionKey(p.spec.topic, partition)
	case p.transport.Concurrent || (!p.transport.IsSingleSequence && !offersRescue):
		// The subscriber is concurrent, or the topic is not known to be a single sequence, so one key for the topic
		// could block unrelated messages.
		return delivery.OrderingPlan{}
	default:
		key = rowformat.TopicKey(p.spec.topic)
	}

	// A failed message stays unacked in the broker instead of being stored in two cases. First, the
	// subscriber's ordering is unknown. Second, OrderingKey is set and Retry.Aside is Off: the
	// whole topic must then wait, but a stored message would block only its own key.
	orderingUnknown := p.onBackoff == failHoldUntilConcurrent
	wholeTopicWaits := p.spec.cfg.OrderingKey != nil && !p.storesKeyedFailures
	unacked := orderingUnknown || wholeTopicWaits
	if unacked && !offersRescue {
		return delivery.OrderingPlan{}
	}

	// The subscriber or a wrapper has added values to the message's context. The inbox does not store them, so a retry
	// from there could fail.
	if introspect.HasOwnValues(msg.Context(), s.ctx) {
		unacked = true
		if partitioned {
			s.logContextValuesOnce.Do(func() { logKafkaContextValues.Log(s.router.logger, s.logFields()) })
		}
	}

	return delivery.OrderingPlan{
		DefaultKey:    key,
		AckDelay:      p.ackDelay(),
		LeavesUnacked: unacked,
	}
}

// limitToAckDeadline gives msg a deadline shortly before its subscriber stops waiting for the ack.
// A slow handler then fails while its delivery can still be stored and acked. Otherwise the broker would redeliver the
// message during its backoff. This applies to NATS, and the margin is at most one second. Without an inbox, the failure
// cannot be stored, so msg gets no deadline.
func (s *subscription) limitToAckDeadline(msg *message.Message) {
	t := &s.plan.transport
	cancelsAtKnownDeadline := t.CancelsAtDeadline && t.AckDeadline > 0
	if !cancelsAtKnownDeadline || !s.plan.hasInbox {
		return
	}

	// If the application has stated AckDeadline, the subscriber's own timeout, CancelsAfter, can be shorter.
	deadline := min(t.AckDeadline, cmp.Or(t.CancelsAfter, t.AckDeadline))
	margin := min(deadline/10, time.Second)

	ctx, cancel := context.WithTimeout(msg.Context(), deadline-margin)

	// ctx must outlive this function, so cancel is called when the subscriber cancels the delivery.
	context.AfterFunc(msg.Context(), cancel)
	msg.SetContext(ctx)
}

// offerKeyOrder gives a subscriber the function by which it orders its deliveries, or nil if the
// handler has no OrderingKey. It implements [broker.Handshake.OnKeyOrder].
//
// It also counts the call in keyOrderedSubscriptions, from which handler.setUp learns whether exactly one subscription
// orders by key.
func (s *subscription) offerKeyOrder() broker.KeyFunc {
	if !s.hasOrderingKey() {
		return nil
	}

	s.keyOrderedSubscriptions.Add(1)

	// The subscriber calls this during Subscribe, before the plan is resolved.
	topic := s.request.spec.topic
	orderingKey := s.request.spec.cfg.OrderingKey

	// UnknownKey tells the caller that OrderingKey has panicked.
	return func(msg *message.Message) string {
		if key, ok := s.callOrderingKey(msg, topic, orderingKey); ok {
			return key
		}
		return broker.UnknownKey
	}
}

// hasOrderingKey tells a subscriber whether the handler has an OrderingKey. Unlike offerKeyOrder, it does not
// record that the subscriber orders by that key. It returns false once the router's Subscribe call has returned. It
// implements [broker.Handshake.OnHasOrderingKey].
func (s *subscription) hasOrderingKey() bool {
	return !s.request.returned.Load() && s.request.spec.cfg.OrderingKey != nil
}

// offerRecordOrder records that the subscriber reads a partitioned log, and tells it how to identify and order the
// records. It implements [broker.Handshake.OnRecordOrder].
func (s *subscription) offerRecordOrder() (rules broker.RecordRules) {
	// A handler can call Subscribe with its message's context, which still leads here. That call must not change the
	// handler's settings.
	if s.request.returned.Load() {
		return rules
	}

	s.request.spec.ordersRecords = true

	cfg := s.request.spec.cfg
	topic := s.request.spec.topic
	rules.MessageID = cfg.MessageID

	// offerKeyOrder also records that this subscription orders by the application's key.
	applicationKey := s.offerKeyOrder()
	byPartition := cfg.Ordered == On || cfg.mergedRetry(s.router.cfg.Retry).Aside == Off
	if applicationKey == nil && !byPartition { // the subscriber orders by the records' keys
		return rules
	}

	rules.KeyOf = func(msg *message.Message) (key string) {
		record := introspect.RecordIn(msg.Context())
		if applicationKey != nil {
			key = applicationKey(msg)
		}

		// A message without a usable key gets that of its partition if the partition must stay in order. Otherwise a
		// panic falls back to the record's key, and an empty key stays empty.
		panicked := key == broker.UnknownKey
		switch {
		case byPartition && (key == "" || panicked):
			return rowformat.PartitionKey(topic, record.Partition)
		case panicked:
			return recordKey(topic, record)
		}

		return key
	}

	return rules
}

// recordKeyChange logs once if key differs from the key by which the subscriber has ordered msg.
// The subscriber sees a message before its wrappers and the subscriber decorators change it.
//
// It also sets h.sawChangedKey, after which the broker's deliveries fail; see checkOrderStage.
func (h *handler) recordKeyChange(msg *message.Message, key string) {
	if !h.plan.ordersByKey || key == "" {
		return
	}

	if brokerInfo := delivery.BrokerInfoIn(msg.Context()); brokerInfo.IsOrderedByKey && brokerInfo.OrderingKey != key {
		h.sawChangedKey.Store(true)
		h.logChangedKeyOnce.Do(func() { logOrderingKeyChanged.Log(h.logger, h.logFields()) })
	}
}
