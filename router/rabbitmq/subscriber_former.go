package rabbitmq

import "time"

// In this file, a consumer is an AMQP consumer. A subscription starts a new one after each reconnect. The broker can
// notice a lost connection later than the subscriber does. Until then, the former consumer keeps its unacked messages,
// and a new consumer would receive their successors first.

// formerConsumerTimeout limits the wait for the broker to remove the former consumer, because the one consumer that the
// broker counts can instead belong to a replica that has started since. The limit is well above the time in which the
// broker detects missing heartbeats at the default interval of 10 seconds.
const formerConsumerTimeout = time.Minute

// formerConsumerCheck is what [consumer.pollFormerConsumer] remembers from one consumer to the next.
type formerConsumerCheck struct {
	wasOnlyConsumer bool      // the queue had no other consumer when the previous consumer started
	waitUntil       time.Time // zero unless the subscription is waiting
}

// pollFormerConsumer reports whether a subscription that orders by key must not consume yet, because the broker may
// still count the consumer of a lost connection. It does not block; [consumer.awaitAndStartConsuming] calls it
// repeatedly. It updates c.formerConsumer, which belongs to the subscription and so survives a reconnect.
//
// The broker reports only the number of consumers, so the check has three steps:
//
//  1. Before a consumer starts, the function records whether the queue has no other consumer.
//  2. If it had none, and has exactly one after a reconnect, the function sets a deadline of formerConsumerTimeout.
//     It returns true until that number changes or the deadline passes.
//     The health check of the subscriber, Ping, succeeds during this wait.
//  3. It then clears the deadline and repeats step 1. If the other consumer is a competing replica, later reconnects
//     therefore do not wait.
//
// A restarted process has no record, and does not wait. A queue with a single active consumer needs no check, because
// the broker makes the new consumer wait. A queue with several consumers has no order to keep.
func (c *consumer) pollFormerConsumer() (mustWait bool, _ error) {
	if !c.ordersByKey() || c.subscriber.cfg.hasSingleActiveConsumer() {
		return false, nil
	}

	stopTimeout := c.connection.startCallTimeout()
	defer stopTimeout()

	queue, err := inspectQueue(c.channel, c.queue)
	if err != nil {
		return false, err
	}

	// This consumer has not registered yet. If the subscription was alone before, the one consumer that the broker
	// counts is therefore probably its own predecessor.
	if c.formerConsumer.wasOnlyConsumer && queue.Consumers == 1 {
		if c.formerConsumer.waitUntil.IsZero() {
			c.formerConsumer.waitUntil = time.Now().Add(formerConsumerTimeout)
		}
		if time.Now().Before(c.formerConsumer.waitUntil) {
			return true, nil
		}
	}

	c.formerConsumer = formerConsumerCheck{wasOnlyConsumer: queue.Consumers == 0}
	return false, nil
}
