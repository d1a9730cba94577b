package rabbitmq

import (
	"errors"
	"time"
)

// The broker can notice a lost connection later than the subscriber does. Until then, the former
// consumer keeps its unacked messages, and a new consumer would receive their successors first.

// formerConsumerTimeout limits the wait for the broker to remove the former consumer, because the
// remaining consumer can also belong to a replica that has started since. It is well above the time
// in which the broker detects missing heartbeats at the default interval of 10 seconds.
const formerConsumerTimeout = time.Minute

var errFormerConsumer = errors.New("rabbitmq: the queue may still have the consumer of the lost connection; waiting up to a minute for the broker to remove it, to keep the order of each key")

// soleConsumer is the state of [consumer.checkFormerConsumer].
type soleConsumer struct {
	was       bool      // the queue had no other consumer when the previous consumer started
	waitUntil time.Time // zero unless the subscription is waiting
}

// checkFormerConsumer returns an error if a subscription that orders by key must not consume yet. A
// queue with a single active consumer needs no check, because it makes the new consumer wait.
func (c *consumer) checkFormerConsumer() error {
	if !c.byKey() || c.subscriber.cfg.Queue.Arguments["x-single-active-consumer"] == true {
		return nil
	}
	defer c.connection.bound()()
	queue, err := c.channel.QueueDeclarePassive(c.queue, false, false, false, false, nil)
	if err != nil {
		return err
	}
	if c.sole.was && queue.Consumers > 0 {
		if c.sole.waitUntil.IsZero() {
			c.sole.waitUntil = time.Now().Add(formerConsumerTimeout)
		}
		if time.Now().Before(c.sole.waitUntil) {
			return errFormerConsumer
		}
	}
	c.sole = soleConsumer{was: queue.Consumers == 0}
	return nil
}
