package transport

import (
	"sync"
	"time"
)

// EmptyCounter distinguishes a producer's empty messages, such as Kafka tombstones, from those that a closing AMQP channel yields.
// A channel yields only a few, whereas a real message keeps being redelivered. It is safe for concurrent use.
type EmptyCounter struct {
	mu   sync.Mutex
	n    int
	last time.Time
}

// Sent counts an empty message of the named subscriber, and reports whether it must come from a producer.
func (c *EmptyCounter) Sent(subscriber string) bool {
	limit := 10
	if subscriber == amqpName {
		limit = 100
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if time.Since(c.last) > time.Minute {
		c.n = 0
	}
	c.last = time.Now()
	c.n++
	return c.n > limit
}
