package rabbitmq

import (
	"bytes"
	"context"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/watermill-inbox/watermill-inbox/internal/broker"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/timeutil"
)

// If the handler has ordering keys and the in-flight limit is above 1, a subscription delivers
// different keys concurrently and each key in queue order. Three rules keep that order:
//
//   - A message waits in its key queue, which is in memory, until the previous message is acked.
//   - A nacked message is delivered again from the process. If it were requeued, the prefetched
//     messages with its key would overtake it. See [consumer.handleFailure] for the exceptions.
//   - Waiting messages return to the broker only when the channel closes. That requeues them in
//     order, before a standby consumer becomes active. See [consumer.enforceConsumerTimeout].

const (
	// keyedPrefetchPerSlot is the prefetch count per in-flight slot. Messages that wait for their key use up
	// the prefetch count, so it is higher than without keys.
	keyedPrefetchPerSlot = 4
	// nackDelay keeps a message that fails repeatedly from causing a busy loop.
	nackDelay = 100 * time.Millisecond
	// maxKeyQueueWait is the age from which a message is stored in the inbox instead of being handled. The
	// router can hold a delivery for another 15 minutes, and the sum must stay below RabbitMQ's consumer
	// timeout of 30 minutes.
	maxKeyQueueWait = 10 * time.Minute
)

// ordersByKey reports whether the subscription delivers concurrently and keeps the order of each key.
func (q *subscription) ordersByKey() bool { return q.keyOf != nil }

// keyedMessage is a message of a subscription that orders by key, from its arrival to its ack.
//
// Two terms recur below. A rescue is a delivery that asks the router to store the message in the inbox without
// handling it, because the broker could soon drop it. The key queues are stopped when the consumer's channel is lost or
// about to close, and their messages then no longer start.
type keyedMessage struct {
	// template is copied for each delivery. No handler receives it. It is nacked only as a signal to
	// [subscription.awaitPendingRescues] that the first delivery has ended.
	template            *message.Message
	tag                 uint64
	key                 string
	arrivedAt           time.Time
	unreadable          *delivery.Unreadable
	brokerDeliveryCount int64
	localFailures       int64 // failed deliveries from the process, which the broker has not counted
	wasNacked           bool  // an earlier delivery from the process was nacked
	isInactive          bool  // the consumer no longer waits for this message
}

// hasDeliveryCount reports whether the broker has counted a return of the message, as only a quorum queue does.
func (k *keyedMessage) hasDeliveryCount() bool { return k.brokerDeliveryCount > 0 }

// usedDeliveries returns how much of the queue's delivery limit the message has used.
func (k *keyedMessage) usedDeliveries() int64 { return k.brokerDeliveryCount + k.localFailures }

// markInactive removes the message from those that the consumer waits for before it closes its channel. It
// is idempotent. Only the message's goroutine calls it.
func (c *consumer) markInactive(k *keyedMessage) {
	if !k.isInactive {
		k.isInactive = true
		c.activeDeliveries.Done()
	}
}

// enqueueByKey adds a message to its key queue, and starts a goroutine that delivers it when its turn comes. The
// prefetch count limits the number of waiting messages.
//
// If the message needs a rescue, enqueueByKey marks all earlier messages for a rescue too, because the message may wait
// behind them. For any other message, enqueueByKey blocks until the pending rescues have ended, and stops the key
// queues if the channel was lost meanwhile.
func (c *consumer) enqueueByKey(d amqp.Delivery, msg *message.Message, unreadable *delivery.Unreadable) {
	broker.MarkRedelivered(msg, d.Redelivered)
	k := &keyedMessage{
		template:            msg,
		tag:                 d.DeliveryTag,
		arrivedAt:           time.Now(),
		unreadable:          unreadable,
		brokerDeliveryCount: deliveryCount(d),
	}

	// The key function is not called for an undecodable message, which keeps the empty key.
	if unreadable == nil {
		k.key = c.keyOf(msg)
	}
	if c.decideRescue(d) {
		c.rescueUpToTag.Store(max(c.rescueUpToTag.Load(), k.tag))
	}

	// Rescues go first. While they wait in their key queues, a later message could take the free slots, or its handler
	// could crash the process, which would cost each rescue another delivery. trackRescue makes awaitPendingRescues
	// wait until msg, the template, is nacked.
	if k.tag <= c.rescueUpToTag.Load() {
		c.trackRescue(msg)
	} else {
		c.awaitPendingRescues()

		// If the channel was lost meanwhile, the broker redelivers the waiting messages.
		if c.channel.IsClosed() {
			c.stopKeyQueues()
		}
	}

	c.acks.track(k.tag)
	c.activeDeliveries.Add(1)

	// turn becomes ready when the earlier messages with this key have left the key queue. Join runs before the
	// goroutine starts, so that the key queue has the order in which the broker has delivered the messages.
	turn, leave := c.keyQueues.Join(k.key)
	go func() {
		// A message leaves its key queue unfinished only if the key queues are stopped or the subscription is ending.
		// A lost channel is such a case, because the consumer stops the key queues before it closes c.channelUnusable.
		// deliverOnce starts no successor in either state, so the order holds.
		defer c.markInactive(k)
		defer leave()
		defer msg.Nack() // the template: ends a wait in awaitPendingRescues

		select {
		case <-turn:
			c.deliverUntilFinished(k)
		case <-c.keyQueuesCtx.Done():
		}
	}()
}

// deliverUntilFinished delivers a message until it is acked or rejected, or the key queues are stopped.
func (c *consumer) deliverUntilFinished(k *keyedMessage) {
	for {
		delay, redeliver := c.deliverOnce(k)

		// This nack does not reach the broker. It tells awaitPendingRescues that the first delivery has ended.
		k.template.Nack()
		if !redeliver {
			return
		}

		if !timeutil.Sleep(c.keyQueuesCtx, delay) {
			return
		}
		k.wasNacked = true
	}
}

// deliverOnce takes an in-flight slot, sends a copy of the message to the handler, and waits for the result. It passes
// an ack on to the broker. It reports whether the message must be delivered again from the process, and after which
// delay:
//
//   - If the router has returned the message with [Subscriber.GiveBack], it is delivered again after a second.
//   - If the handler has failed, handleFailure either rejects the message at the broker, or has it delivered again
//     after nackDelay.
func (c *consumer) deliverOnce(k *keyedMessage) (delay time.Duration, redeliver bool) {
	select {
	case c.slots <- struct{}{}:
		defer func() { <-c.slots }()
	case <-c.keyQueuesCtx.Done():
		return 0, false
	}

	ctx, cancel := context.WithCancel(c.ctx)
	defer cancel()

	msg, state := c.copyForDelivery(ctx, k)

	// Check first: select picks randomly among ready cases, and could deliver after the key queues have stopped.
	if c.keyQueuesCtx.Err() != nil || c.isEnding() {
		return 0, false
	}

	select {
	case c.out <- msg:
	case <-c.keyQueuesCtx.Done():
		return 0, false
	}

	select {
	case <-msg.Acked():
		c.acks.ack(k.tag)

	case <-msg.Nacked():
		if state.givenBack.Load() { // the router has not handled the message, so this is no failure
			return minRedeliveryDelay, true
		}
		return nackDelay, c.handleFailure(k)

	case <-c.channelUnusable:
		// The channel is lost or about to close, so the broker redelivers the message. markInactive lets the consumer
		// end without this handler. The goroutine still holds its slot and its place in the key queue until the handler
		// ends. The key queues outlive the consumer, so the redelivery cannot run at the same time.
		c.markInactive(k)
		c.awaitHandler(msg)
	}

	return 0, false
}

// handleFailure reports whether a failed message must be delivered again from the process. If not, it
// rejects the message. The broker cannot count deliveries from the process, so handleFailure applies the
// queue's delivery limit.
func (c *consumer) handleFailure(k *keyedMessage) (redeliver bool) {
	const (
		requeue    = true
		deadLetter = false
	)
	cfg := c.subscriber.cfg

	k.localFailures++

	limit, limited := cfg.failureLimit(k.hasDeliveryCount())
	exhausted := limited && k.usedDeliveries() > limit

	// The router marks an unreadable message as rejected if it has no place to store it. A reject without requeue makes
	// the broker dead-letter the message, or drop it if the queue has no dead-letter exchange.
	neverRequeued := cfg.Consume.NoRequeueOnNack || k.unreadable.Rejected()
	if neverRequeued || (exhausted && cfg.hasDeadLetterExchange()) {
		c.acks.reject(k.tag, deadLetter)
		return false
	}

	// While the subscription is ending, the message must stay unacked, so that the channel's close requeues it in order.
	// The result true only says that it has not been rejected: deliverOnce delivers nothing in this state.
	if c.isEnding() {
		return true
	}

	// A message without a key has no order to keep.
	if k.key == "" {
		c.acks.reject(k.tag, requeue)
		return false
	}

	// The failures have used up the delivery limit, and the router cannot store the message. Return it to the
	// broker, which counts the failure and may have a dead-letter exchange from a policy. If the message stayed
	// here, it would block its key until a consumer timeout closed the channel. Each such close counts as a
	// delivery of all prefetched messages, so the broker would finally drop those too. Later messages with the key can
	// overtake the returned one.
	if exhausted && !c.mustRescue(k) {
		c.acks.reject(k.tag, requeue)
		return false
	}

	return true
}

// mustRescue reports whether the router must store the message in the inbox instead of handling it. That is so if
// c.rescueUpToTag marks the message for a rescue. If the handler has an inbox that can store messages, it
// is also so in two more cases:
//
//   - The message has been unacked for maxKeyQueueWait, so it risks the broker's consumer timeout. This applies even if
//     Retry.Aside is off.
//   - Deliveries and failures have used half of the delivery limit, and the queue has no dead-letter exchange. The
//     limit must be known, for example from the queue's declared type or from DeliveryLimit.
func (c *consumer) mustRescue(k *keyedMessage) bool {
	if k.tag <= c.rescueUpToTag.Load() {
		return true
	}

	cfg := c.subscriber.cfg
	_, limited := cfg.failureLimit(k.hasDeliveryCount())
	threshold := cfg.rescueThreshold()
	nearLimit := limited && threshold > 0 && k.usedDeliveries() >= threshold

	atRisk := nearLimit || time.Since(k.arrivedAt) > maxKeyQueueWait
	return atRisk && c.routerCanRescue()
}

// copyForDelivery returns the message for one delivery. A handler can modify it without affecting the next.
//
// The message's context tells the router the ordering key, and whether to store the message instead of handling it.
// After a nack, the returned state shows whether that nack came from [Subscriber.GiveBack].
func (c *consumer) copyForDelivery(ctx context.Context, k *keyedMessage) (*message.Message, *deliveryState) {
	msg := k.template.Copy()

	// Copy shares the payload's bytes with the template.
	msg.Payload = bytes.Clone(msg.Payload)

	if k.wasNacked { // the router then keeps the message out of shared transactions
		const redelivered = true
		broker.MarkRedelivered(msg, redelivered)
		msg.Metadata[MetadataRedelivered] = "true"
	}

	state := new(deliveryState)
	msg.SetContext(state.initContext(ctx, delivery.BrokerInfo{
		Unreadable:        k.unreadable,
		NearDeliveryLimit: c.mustRescue(k),
		IsOrderedByKey:    true,
		OrderingKey:       k.key,
		Payload:           k.template.Payload,
	}))
	return msg, state
}

// awaitRunningHandlers waits up to CloseTimeout for the running handlers of a consumer that is being replaced, so that
// their acks are sent before the channel closes. A slower handler continues, and its message is redelivered. It also
// keeps Ping from reporting the replacement as an outage.
func (c *consumer) awaitRunningHandlers() {
	c.reportReplacingChannel()

	deliveriesDone := c.notifyDeliveriesDone()
	timeutil.Sleep(context.Background(), c.subscriber.cfg.CloseTimeout, deliveriesDone)
}
