package broker

import (
	"sync"
	"time"
)

// EmptyCounter distinguishes empty messages sent by a producer, such as Kafka tombstones, from the
// spurious empty messages that a subscriber emits while its AMQP channel closes. Callers nack and
// count each empty message. A closing channel yields only a few, whereas a real message keeps being
// redelivered, so a high count means that it is real. EmptyCounter is safe for concurrent use.
type EmptyCounter struct {
	mu    sync.Mutex
	count int       // empty messages since the last minute without any
	last  time.Time // when the latest one arrived
}

// The number of empty messages that can be spurious. It is higher for watermill-amqp, which is known to emit them.
const (
	maxSpurious     = 10
	maxSpuriousAMQP = 100
)

// CountAndCheckReal counts an empty message, and reports whether the count is so high that a producer must have sent
// the message. subscriber is the subscriber's type name, as in [Traits.Name]. The count resets after a minute without
// empty messages.
func (c *EmptyCounter) CountAndCheckReal(subscriber string) bool {
	limit := maxSpurious
	if subscriber == amqpName {
		limit = maxSpuriousAMQP
	}

	c.mu.Lock()
	defer c.mu.Unlock()

	if time.Since(c.last) > time.Minute {
		c.count = 0
	}

	c.last = time.Now()
	c.count++
	return c.count > limit
}
