// Package fake contains the publishers, subscribers and transactions that tests share. They implement
// no optional interface. Their Close methods do nothing, except that a wrapper closes the subscriber
// inside it by default. To add a method, embed a fake in another type.
package fake

import (
	"slices"
	"sync"
	"testing"

	"github.com/ThreeDotsLabs/watermill/message"
)

// Publisher records the published messages. The zero value accepts every message.
// It is safe for concurrent use.
type Publisher struct {
	// Before, if set, is called before each message is recorded. If it returns an error, Publish
	// stops and returns that error. It may block or panic.
	Before func(*message.Message) error

	mu       sync.Mutex
	messages []*message.Message
}

// Failing returns a publisher that fails every message with err.
func Failing(err error) *Publisher {
	return &Publisher{Before: func(*message.Message) error { return err }}
}

// Publish implements [message.Publisher].
func (p *Publisher) Publish(_ string, messages ...*message.Message) error {
	for _, msg := range messages {
		if p.Before != nil {
			if err := p.Before(msg); err != nil {
				return err
			}
		}

		p.mu.Lock()
		p.messages = append(p.messages, msg)
		p.mu.Unlock()
	}

	return nil
}

// Close implements [message.Publisher].
func (*Publisher) Close() error { return nil }

// Count returns the number of recorded messages.
func (p *Publisher) Count() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.messages)
}

// Messages returns the recorded messages in order.
func (p *Publisher) Messages() []*message.Message {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Clone(p.messages)
}

// IDs returns the UUIDs of the recorded messages in order.
func (p *Publisher) IDs() (ids []string) {
	for _, msg := range p.Messages() {
		ids = append(ids, msg.UUID)
	}
	return ids
}

// Sink is a publisher that sends each message to the channel.
type Sink chan *message.Message

// Publish implements [message.Publisher].
func (s Sink) Publish(_ string, messages ...*message.Message) error {
	for _, msg := range messages {
		s <- msg
	}
	return nil
}

// Close implements [message.Publisher].
func (Sink) Close() error { return nil }

// PublisherFunc adapts a function to [message.Publisher].
type PublisherFunc func(topic string, messages ...*message.Message) error

// Forbidden returns a publisher that fails the test if it is called.
func Forbidden(t testing.TB) PublisherFunc {
	return func(topic string, _ ...*message.Message) error {
		t.Errorf("unexpected publish to topic %q", topic)
		return nil
	}
}

// Publish calls f.
func (f PublisherFunc) Publish(topic string, messages ...*message.Message) error {
	return f(topic, messages...)
}

// Close implements [message.Publisher].
func (PublisherFunc) Close() error { return nil }
