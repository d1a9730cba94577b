package rabbitmq

import (
	"context"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"
	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/timeutil"
)

// This file reports a handler's result to the broker. A nack has one of two meanings: the handler has
// failed, or the router has returned the message unhandled with [Subscriber.GiveBack], for example
// during a shutdown or a pause. Only a failure should count toward the queue's delivery limit.

// deliveryState is what the subscriber and the router share about one delivery, through the message's context. That
// context is stored in info, so that both need only one allocation.
type deliveryState struct {
	info      delivery.BrokerInfo
	givenBack atomic.Bool // the nack comes from GiveBack, and is not a failure
}

// initContext returns the context for the delivery's message. The context carries info to the router, along with a
// pointer to state.givenBack, through which [Subscriber.GiveBack] marks its nack. initContext must be called only once,
// because the context is stored in state.
func (state *deliveryState) initContext(ctx context.Context, info delivery.BrokerInfo) context.Context {
	info.RequeueRequested = &state.givenBack
	state.info = info
	return state.info.AddTo(ctx)
}

// unkeyedDelivery is a delivery of a subscription that does not order by key.
type unkeyedDelivery struct {
	deliveryState
	msg     *message.Message
	tag     uint64
	headers amqp.Table
	cancel  context.CancelFunc
}

// awaitAndAcknowledge waits for the handler's ack or nack and sends it to the broker. It then frees the message's
// in-flight slot and cancels its context.
//
// The caller has taken that slot and has added the message to c.activeDeliveries, for which the consumer waits before
// it closes its channel. Each case below calls Done once the message no longer needs the channel.
func (c *consumer) awaitAndAcknowledge(unkeyed *unkeyedDelivery) {
	defer unkeyed.cancel()

	select {
	case <-unkeyed.msg.Acked():
		// During a pause, a consumer with an in-flight limit of 1 must be canceled now, because the ack would let the
		// broker send the next message.
		c.cancelBeforeAckIfPaused()
		c.acks.ack(unkeyed.tag)
		c.activeDeliveries.Done()

	case <-unkeyed.msg.Nacked():
		if unkeyed.givenBack.Load() {
			// The delay runs in a goroutine, so that the message's slot is freed.
			go func() {
				defer c.activeDeliveries.Done()
				c.requeueUnhandled(unkeyed)
			}()
		} else {
			// The router rejects an unreadable message if it has no place to store it.
			requeue := !c.subscriber.cfg.Consume.NoRequeueOnNack && !unkeyed.info.Unreadable.Rejected()
			c.rejectFailed(unkeyed.tag, requeue)
			c.activeDeliveries.Done()
		}

	case <-c.channelUnusable:
		// The channel is closed or CloseTimeout has expired, so the broker redelivers the message.
		// The handler may still commit, which makes the redelivery a duplicate. The message counts
		// toward the in-flight limit until its handler finishes, so that a reconnect does not start
		// more handlers than the limit allows.
		c.activeDeliveries.Done()
		c.awaitHandler(unkeyed.msg)
	}

	<-c.slots
}

// awaitHandler waits until msg is acked or nacked, or the subscription's context is canceled.
func (c *consumer) awaitHandler(msg *message.Message) {
	select {
	case <-msg.Acked():
	case <-msg.Nacked():
	case <-c.ctx.Done():
	}
}

// requeueUnhandled returns a message to its queue, after a delay, on behalf of [Subscriber.GiveBack].
func (c *consumer) requeueUnhandled(unkeyed *unkeyedDelivery) {
	c.delayRequeue(redeliveryDelay(unkeyed.headers))

	// The subscription is ending, but its consumer is still registered and would receive a nacked message again. The
	// channel's close requeues the message instead.
	if c.mustRequeueByClosing() {
		return
	}

	// During a pause, a consumer with an in-flight limit of 1 closes its channel here. That requeues the message and
	// cancels the consumer in one step, so no later message can overtake this one.
	if c.closeChannelIfPaused() {
		return
	}

	c.acks.requeue(unkeyed.tag)
}

// These limits apply to the delay before GiveBack requeues a message. Without a delay, the broker
// would redeliver it immediately, possibly to this consumer, and each redelivery can count toward
// the queue's delivery limit.
const (
	minRedeliveryDelay = time.Second // long enough for a closing router to end its subscriptions
	maxRedeliveryDelay = 5 * time.Minute
)

// redeliveryDelay returns how long [Subscriber.GiveBack] waits before it requeues a message. The
// delay doubles with each delivery that a quorum queue has counted, up to maxRedeliveryDelay. A
// message can be requeued repeatedly while a handler is still processing an earlier delivery of it,
// and a fixed delay could then exhaust the queue's delivery limit.
func redeliveryDelay(headers amqp.Table) time.Duration {
	// Without the header, as on a classic queue, the count is 0 and the delay is the minimum.
	count, _ := strconv.Atoi(headerText(headers["x-delivery-count"]))
	return timeutil.Doubled(minRedeliveryDelay, maxRedeliveryDelay, count)
}

// delayRequeue delays a requeue by d. If the subscription is ending, it instead waits until the AMQP
// consumer is canceled, so that the message is not redelivered to this consumer. It returns early
// if the channel is lost.
func (c *consumer) delayRequeue(d time.Duration) {
	select {
	case <-time.After(d):
	case <-c.shutdownCancelDone:
		return
	case <-c.channelUnusable:
		return
	}

	c.awaitCancelIfEnding()
}

// awaitCancelIfEnding precedes a requeue. If the subscription is ending, it waits until shutDown has canceled the AMQP
// consumer, because the broker could otherwise send the message straight back. It returns early if the channel is lost.
func (c *consumer) awaitCancelIfEnding() {
	if !c.isEnding() {
		return
	}

	select {
	case <-c.shutdownCancelDone:
	case <-c.channelUnusable:
	}
}

// isEnding reports whether the subscription's context is canceled or the subscriber is being closed.
func (c *consumer) isEnding() bool {
	select {
	case <-c.ctx.Done():
		return true
	case <-c.subscriber.closing:
		return true
	default:
		return false
	}
}

// rejectFailed rejects a message whose handler has failed. Without requeue, the broker dead-letters
// or drops the message.
//
// If the subscription is ending and the channel's close will requeue the message, rejectFailed sends nothing.
func (c *consumer) rejectFailed(tag uint64, requeue bool) {
	if requeue {
		c.awaitCancelIfEnding()
		if c.mustRequeueByClosing() {
			return
		}
	}
	c.acks.reject(tag, requeue)
}

// mustRequeueByClosing reports whether a message must be left for the channel's close to requeue. A
// consumer that is not canceled at shutdown would receive a nacked message again.
func (c *consumer) mustRequeueByClosing() bool {
	return !c.cancelsAtShutdown() && c.isEnding()
}

// rejectUnreadable rejects a message that a custom marshaler cannot decode, when there is no router to store
// it. The message is not requeued, because it would be redelivered in an endless loop.
func (c *consumer) rejectUnreadable(d amqp.Delivery, err error) {
	fields := c.logFields().Add(watermill.LogFields{"message_uuid": inbox.Clean(d.MessageId, inbox.MaxID)})
	logUnmarshalFailed.Log(c.subscriber.logger, err, fields)

	const requeue = false
	c.acks.reject(d.DeliveryTag, requeue)
}
