package rabbitmq

import (
	"errors"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/watermill-inbox/watermill-inbox/internal/storage/pauses"
)

// An operator can pause a handler. Meanwhile, its subscription has a channel but no AMQP
// consumer. The backlog then stays in the queue.
//
// How the AMQP consumer ends depends on the order that the subscription must keep. An ordered consumer has an
// in-flight limit of 1. A standby is a consumer that the broker activates when a single active consumer ends.
//
//   - An unordered consumer is canceled between two deliveries (cancelIfPaused).
//   - An ordered consumer is canceled just before an ack (cancelBeforeAckIfPaused). If the router returns its
//     message unhandled, it closes its channel (closeChannelIfPaused).
//   - A consumer that may not be canceled closes its channel (mustCloseForPause).

// prefetchFillTimeout limits the wait for a full prefetch window before a cancel, because a short queue never fills the
// window. The cancel then proceeds with room in the window. If a message is published at that moment, a quorum
// queue can take it back and count one delivery for it.
const prefetchFillTimeout = time.Second

// errReplaceChannel is the stop reason of a consumer that closes its channel on purpose: for a pause, or to restore its
// prefetch count. A new consumer replaces that consumer immediately.
var errReplaceChannel = errors.New("rabbitmq: the subscription is suspended")

// queueRetainsBacklog reports whether the queue is known to keep its messages while nothing consumes it.
//
// The result becomes Suspension.RetainsBacklog, which tells the router that stopping the consumer during a pause
// loses no messages.
func (c SubscriberConfig) queueRetainsBacklog() bool {
	has := func(argument string) bool { return c.Queue.Arguments[argument] != nil }

	queueMayDisappear := c.Queue.AutoDelete || c.Queue.Exclusive || has("x-expires")
	messagesExpire := has("x-message-ttl")
	hasMaxLength := has("x-max-length") || has("x-max-length-bytes")

	// By default, a full queue drops its oldest messages. With reject-publish, it rejects new ones instead.
	dropsOverflow := hasMaxLength && c.Queue.Arguments["x-overflow"] != "reject-publish"

	return !queueMayDisappear && !messagesExpire && !dropsOverflow
}

// mayCancelConsumer reports whether the subscription may cancel its AMQP consumer. Otherwise it must close
// the channel, which counts as a delivery of each prefetched message.
//
// After a cancel, a classic queue of RabbitMQ 3.10 activates the standby of a single active consumer
// without sending it the backlog, and crashes at the next publish. An ordered subscription is likely
// to have a standby, even if a custom topology builder hides the queue's arguments.
func (q *subscription) mayCancelConsumer() bool {
	// The messages that wait for their ordering key return in order only if the channel closes.
	if q.ordersByKey() {
		return false
	}

	cfg := q.subscriber.cfg
	mayHaveStandby := q.deliversOneAtATime() || cfg.hasSingleActiveConsumer()
	return !mayHaveStandby || cfg.declaresQueueType("quorum")
}

// mustCloseForPause reports whether c is still consuming during a pause, and can stop only by closing its channel
// because it may not be canceled.
func (c *consumer) mustCloseForPause() bool {
	return !c.mayCancelConsumer() && !c.waitsToConsume.Load() && c.suspension.Active()
}

// mustDeferConsuming reports whether c must not start consuming yet. That is so during a pause, and while the
// broker may still hold earlier messages for the consumer of a lost connection.
func (c *consumer) mustDeferConsuming() (bool, error) {
	if c.suspension.Active() {
		return true, nil
	}
	return c.pollFormerConsumer()
}

// startConsumingOrDefer starts consuming, unless c must wait. [consumer.awaitAndStartConsuming] then starts it.
func (c *consumer) startConsumingOrDefer() error {
	wait, err := c.mustDeferConsuming()
	if err != nil {
		return err
	}
	if !wait {
		return c.startConsuming()
	}

	// Take on the state of a consumer that a pause has canceled: its deliveries have ended.
	none := make(chan amqp.Delivery)
	close(none)
	c.deliveries = none
	c.waitsToConsume.Store(true)

	return nil
}

// cancelIfPaused cancels an unordered consumer if the handler is paused, and sets c.waitsToConsume. Otherwise it does
// nothing. It returns false only if the subscription ends meanwhile.
//
// The prefetched messages are delivered to the router, because a requeue can count toward their delivery limit.
func (c *consumer) cancelIfPaused() (keepReceiving bool) {
	cancelsForPause := !c.deliversOneAtATime() && c.mayCancelConsumer()
	if !cancelsForPause || c.waitsToConsume.Load() || !c.suspension.Active() {
		return true
	}

	c.waitsToConsume.Store(true)

	// At a cancel, a quorum queue takes back the messages that are on their way to the consumer, and
	// counts a delivery for each. No message is on its way while the prefetch window is full, so
	// withhold the acks and let the window fill first.
	unacked, resumeAcks := c.acks.withholdAcks()
	prefetched := c.receiveUpTo(c.prefetchCount() - unacked)
	prefetched = append(prefetched, c.cancelConsumer()...)
	resumeAcks()

	return c.dispatchAll(prefetched)
}

// receiveUpTo returns the next n deliveries, or those that arrive within prefetchFillTimeout.
func (c *consumer) receiveUpTo(n int) (received []amqp.Delivery) {
	timeout := time.After(prefetchFillTimeout)
	for len(received) < n {
		select {
		case d, open := <-c.deliveries:
			if !open {
				return received
			}
			received = append(received, d)
		case <-timeout:
			return received
		}
	}

	return received
}

// cancelBeforeAckIfPaused cancels an ordered consumer if the handler is paused. The moment before
// an ack is the only safe one: the unacked message is finished, and it keeps the broker from sending
// another. At any other time, a standby consumer could overtake a message that was sent to c.
func (c *consumer) cancelBeforeAckIfPaused() {
	cancelsBeforeAck := c.deliversOneAtATime() && c.mayCancelConsumer()
	if !cancelsBeforeAck || !c.suspension.Active() {
		return
	}

	stopTimeout := c.connection.startCallTimeout()
	defer stopTimeout()

	const noWait = false

	// The cancel closes c.deliveries. Set the flag first, so that receiveLoop waits for the end of the pause instead
	// of reporting a lost consumer.
	c.waitsToConsume.Store(true)
	_ = c.channel.Cancel(c.consumerTag, noWait) // fails only if the channel is closed
}

// closeChannelIfPaused closes the channel of an ordered consumer if the handler is paused, and
// reports whether it did. The close requeues the unhandled message and cancels the consumer atomically, so a standby
// cannot overtake that message.
func (c *consumer) closeChannelIfPaused() bool {
	if !c.deliversOneAtATime() || !c.suspension.Active() {
		return false
	}

	stopTimeout := c.connection.startCallTimeout()
	defer stopTimeout()

	// Set the flag before the close, so that whyDeliveriesEnded returns errReplaceChannel instead of a lost channel.
	c.closedForPause.Store(true)
	c.reportReplacingChannel()
	_ = c.channel.Close() // the channel is unusable afterwards, even if Close fails
	return true
}

// awaitAndStartConsuming waits until c may consume, clears c.waitsToConsume and starts consuming again. It polls,
// because neither the end of a pause nor the removal of a former consumer sends a signal.
//
// It returns false without an error if the subscription ends first. It returns an error if the channel is closed or a
// request to the broker fails.
func (c *consumer) awaitAndStartConsuming() (started bool, _ error) {
	for !c.channel.IsClosed() {
		wait, err := c.mustDeferConsuming()
		if err != nil {
			return false, err
		}
		if !wait {
			break
		}

		if !c.sleep(pauses.CheckInterval) {
			return false, nil
		}
	}

	if c.channel.IsClosed() {
		return false, c.whyDeliveriesEnded()
	}

	c.waitsToConsume.Store(false)
	if err := c.startConsuming(); err != nil {
		return false, err
	}

	return true, nil
}
