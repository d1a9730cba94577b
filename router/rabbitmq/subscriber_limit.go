package rabbitmq

import (
	"slices"
	"strconv"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"
	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/watermill-inbox/watermill-inbox/internal/observe/logline"
)

// A quorum queue drops a message that has been returned to it more often than its delivery limit.
// Every lost channel returns all prefetched messages, including those that no handler has seen.
// Once a message has used half of the limit, the subscription therefore asks the router to store it
// in the inbox. This is called a rescue.
//
// In this file, a [consumer] is an AMQP consumer on one channel. A subscription starts a new one after a lost channel.

const (
	defaultDeliveryLimit = 20 // since RabbitMQ 4.0
	// scanTimeout is how long [consumer.scanForRescues] waits for the next message. An expected message may
	// never arrive, because another consumer can take it.
	scanTimeout = time.Second
)

// deliveryLimit returns the queue's configured delivery limit, which is negative for no limit. The setting
// DeliveryLimit takes precedence over the queue's argument.
func (c SubscriberConfig) deliveryLimit() (limit int64, configured bool) {
	if c.DeliveryLimit != 0 {
		return int64(c.DeliveryLimit), true
	}
	return integerArgument(c.Queue.Arguments["x-delivery-limit"])
}

// hasDeadLetterExchange reports whether the queue's arguments name a dead-letter exchange. An exchange that a policy
// sets on the broker is not visible here.
func (c SubscriberConfig) hasDeadLetterExchange() bool {
	_, named := c.Queue.Arguments["x-dead-letter-exchange"]
	return named
}

// failureLimit returns how often the broker redelivers a failed message. limited is false unless the
// queue is known to have a limit. hasDeliveryCount is set if the broker has reported a delivery
// count, as only a quorum queue does.
//
// A subscription that orders by key redelivers failed messages itself, and uses this limit to stop where the broker
// would. Unlike deliveryLimit, failureLimit ignores a negative DeliveryLimit, which disables only the rescues, and
// falls back to RabbitMQ's default.
func (c SubscriberConfig) failureLimit(hasDeliveryCount bool) (limit int64, limited bool) {
	if c.DeliveryLimit > 0 {
		return int64(c.DeliveryLimit), true
	}
	if limit, configured := integerArgument(c.Queue.Arguments["x-delivery-limit"]); configured {
		return limit, limit >= 0
	}
	return defaultDeliveryLimit, hasDeliveryCount || c.declaresQueueType("quorum")
}

// rescueThreshold returns the delivery count at which a message is moved into the inbox: half of the delivery limit.
// The other half is the reserve for further crashes before the message is stored.
//
// A result of 0 disables the rescues. They are not needed for a classic queue, which has no delivery limit, or with a
// dead-letter exchange, which receives the message at the limit. A negative limit disables them too. A queue without a
// type is treated as a quorum queue, because that may be the virtual host's default.
//
// The reserve can be too small. It is only four deliveries at a limit of 6, and a large prefetch count lengthens the
// time until a message is stored.
func (c SubscriberConfig) rescueThreshold() int64 {
	limit, configured := c.deliveryLimit()
	if !configured {
		limit = defaultDeliveryLimit
	}
	if limit < 0 || c.hasDeadLetterExchange() || c.declaresQueueType("classic") {
		return 0
	}
	return max(1, limit/2)
}

// deliveryCount returns how often a quorum queue has counted a return of the message.
//
// Immediate retries happen within one delivery, and do not count. RabbitMQ 4.3 and later do not
// count messages that are nacked unhandled, but count every message that a closing channel returns.
// With an InFlight of 1 or ordering by key, a shutdown therefore still uses one delivery per
// unfinished message.
func deliveryCount(d amqp.Delivery) int64 {
	if !d.Redelivered { // a republished message can carry the header of its former queue
		return 0
	}

	// A classic queue does not set the header. Parsing then fails, and the count is 0.
	count, _ := strconv.ParseInt(headerText(d.Headers["x-delivery-count"]), 10, 64)
	return count
}

// decideRescue reports whether the router must store the delivery in the inbox instead of handling it now. That is so
// if the message has used half of its delivery limit and the handler has an inbox. It warns of the first message near
// the limit in either case.
func (c *consumer) decideRescue(d amqp.Delivery) bool {
	count := deliveryCount(d)
	if count == 0 {
		return false
	}

	threshold := c.subscriber.cfg.rescueThreshold()
	if threshold == 0 || count < threshold {
		return false
	}

	canRescue := c.routerCanRescue()
	c.warnNearLimitOnce(count, canRescue)
	return canRescue
}

// routerCanRescue reports whether the handler has an inbox that can store messages. It can block until the router has
// set the handler up.
func (q *subscription) routerCanRescue() bool {
	return q.rescuer != nil && q.rescuer.CanStore(q.ctx)
}

// warnNearLimitOnce logs, once per consumer, whether messages near the delivery limit are stored or may be dropped.
func (c *consumer) warnNearLimitOnce(deliveryCount int64, canRescue bool) {
	if c.loggedNearLimit {
		return
	}
	c.loggedNearLimit = true

	var line logline.Line = logNearDeliveryLimit
	if canRescue {
		line = logRescued
	}
	line.Log(c.riskLogger, c.logFields().Add(watermill.LogFields{"delivery_count": deliveryCount}))
}

// countMessagesToScan returns the number of ready messages in the queue, which limits how many
// [consumer.scanForRescues] reads. It returns 0 if no scan is needed. Only the first consumer of a
// subscription scans the queue.
func (c *consumer) countMessagesToScan() (int, error) {
	if c.rescuer == nil || c.scanDone || c.subscriber.cfg.rescueThreshold() == 0 {
		return 0, nil
	}

	stopTimeout := c.connection.startCallTimeout()
	defer stopTimeout()

	queue, err := inspectQueue(c.channel, c.queue)
	return queue.Messages, err
}

// scanForRescues reads the head of the queue at startup. It passes messages near the delivery limit to the
// router, and waits until the router has stored them in the inbox. It returns the other deliveries
// that it has received, which the caller must still dispatch.
//
// A queue delivers requeued messages first, so the scan ends at the first message that is not a redelivery. The
// delivery count cannot show that, because it can be 0 for a redelivery since RabbitMQ 4.3.
func (c *consumer) scanForRescues() (others []amqp.Delivery) {
	defer c.endScan()

	left := c.messagesToScan

	// The other deliveries stay unacked during the scan, so the broker sends nothing once they fill the prefetch
	// count.
	for left > 0 && len(others) < c.prefetchCount() {
		select {
		case d, open := <-c.deliveries:
			if !open {
				return others
			}

			left--

			if !c.decideRescue(d) {
				c.acks.track(d.DeliveryTag) // keeps a combined ack of later messages from also acking d
				others = append(others, d)
				if !d.Redelivered {
					return others
				}
				continue
			}

			// With ordering by key, d must not overtake the earlier messages, so they are stored too. Every message up
			// to rescueUpToTag counts as a rescue.
			if c.ordersByKey() {
				c.rescueUpToTag.Store(d.DeliveryTag)
				c.dispatchAll(others) // always succeeds in a subscription that orders by key
				others = nil
			}

			if !c.dispatch(d) {
				return others
			}

		case <-time.After(scanTimeout):
			// Unacked rescues can have filled the prefetch window. Their acks then make room for
			// more deliveries, so the scan continues.
			hadRescues := c.awaitPendingRescues()
			if !hadRescues {
				return others
			}

		case <-c.ctx.Done():
			return others
		case <-c.subscriber.closing:
			return others
		}
	}

	return others
}

// endScan sets q.scanDone, so that later consumers of the subscription do not scan. It waits for the rescues, and then
// tells the router that the scan is over. The router delays the handlers until then, because a handler could crash the
// process before the messages are stored.
func (q *subscription) endScan() {
	q.scanDone = true
	if q.rescuer != nil {
		q.awaitPendingRescues()
		q.rescuer.EndScan()
	}
}

// awaitPendingRescues waits until the router has acked or nacked all messages that it was asked to store
// because of the delivery limit, or until the subscription ends. It reports whether there were any
// such messages.
//
// It empties q.pendingRescues, so each message is awaited only once.
func (q *subscription) awaitPendingRescues() bool {
	messages := q.pendingRescues
	q.pendingRescues = nil

	for _, msg := range messages {
		select {
		case <-msg.Acked():
		case <-msg.Nacked():
		case <-q.ctx.Done():
		case <-q.subscriber.closing:
		}
	}

	return len(messages) > 0
}

// trackRescue adds msg to the messages that awaitPendingRescues waits for. It also drops the finished messages from
// that list, which would otherwise grow until the next call of awaitPendingRescues.
func (q *subscription) trackRescue(msg *message.Message) {
	q.pendingRescues = slices.DeleteFunc(q.pendingRescues, isAckedOrNacked)
	q.pendingRescues = append(q.pendingRescues, msg)
}

// isAckedOrNacked reports whether msg is acked or nacked.
func isAckedOrNacked(msg *message.Message) bool {
	select {
	case <-msg.Acked():
		return true
	case <-msg.Nacked():
		return true
	default:
		return false
	}
}
