package rabbitmq

import "time"

// The broker can notice a lost connection later than the subscriber does. Until then, the former
// consumer keeps its unacked messages, and a new consumer would receive their successors first.

// formerConsumerTimeout limits the wait for the broker to remove the former consumer, because the
// remaining consumer can also belong to a replica that has started since. It is well above the time
// in which the broker detects missing heartbeats at the default interval of 10 seconds.
const formerConsumerTimeout = time.Minute

// formerConsumerCheck is what [consumer.mayHaveFormerConsumer] remembers from one consumer to the next.
type formerConsumerCheck struct {
	wasOnlyConsumer bool      // the queue had no other consumer when the previous consumer started
	waitUntil       time.Time // zero unless the subscription is waiting
}

// mayHaveFormerConsumer reports whether a subscription that orders by key must not consume yet. A
// queue with a single active consumer needs no check, because it makes the new consumer wait. A
// queue with several consumers has no order to keep.
//
// A subscription that was the queue's only consumer waits up to a minute if it finds exactly one
// consumer after a reconnect. Ping succeeds meanwhile. If that consumer is a competing replica,
// later reconnects do not wait. A restarted process does not wait.
//
// The function updates c.formerConsumer: it starts the deadline when a wait begins. When the consumer may start, it
// clears the deadline and records whether the queue has other consumers, for the check after the next reconnect.
func (c *consumer) mayHaveFormerConsumer() (bool, error) {
	if !c.ordersByKey() || c.subscriber.cfg.Queue.Arguments["x-single-active-consumer"] == true {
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
