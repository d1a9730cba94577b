package main

import (
	"sync"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// counter counts published messages and signals the last one, for sides that run until they are stopped. Polling the
// broker or the count instead would take CPU time from only those sides.
type counter struct {
	message.Publisher

	mu        sync.Mutex
	published int
	goal      int
	reached   chan struct{}
}

func (c *counter) Publish(topic string, messages ...*message.Message) error {
	err := c.Publisher.Publish(topic, messages...)
	if err == nil {
		c.add(len(messages))
	}
	return err
}

// reaches resets the count and returns a channel that is closed after n messages.
func (c *counter) reaches(n int) <-chan struct{} {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.published = 0
	c.goal = n
	c.reached = make(chan struct{})
	return c.reached
}

func (c *counter) add(n int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	before := c.published
	c.published += n
	if c.reached != nil && before < c.goal && c.published >= c.goal {
		close(c.reached)
	}
}

// count returns the number of messages published so far.
func (c *counter) count() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.published
}

// eachCounter is a counter for an outboxstore.EachPublisher.
type eachCounter struct {
	*counter
	each outboxstore.EachPublisher
}

func (c eachCounter) PublishEach(topic string, messages ...*message.Message) []error {
	errs := c.each.PublishEach(topic, messages...)
	published := 0
	for _, err := range errs {
		if err == nil {
			published++
		}
	}

	c.add(published)
	return errs
}
