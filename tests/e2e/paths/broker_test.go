//go:build extended

package paths_test

import (
	"bytes"
	"context"
	"sync/atomic"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/transport"
)

// fromBroker is the key of a context value that only the broker sets.
type fromBroker struct{}

// A broker delivers each message to its newest subscription, until the message is acked.
type broker struct {
	ctx         context.Context
	ackDeadline time.Duration
	setsValue   bool
	discards    bool // a nack loses the message
	newUUIDs    bool // each delivery has a different UUID
	inProcess   bool // the router takes it for a GoChannel
	unacked     atomic.Int32
	newest      atomic.Pointer[subscription]
}

type subscription struct {
	ctx      context.Context
	messages chan *message.Message
	replaced chan struct{}
}

func (b *broker) TransportProperties(string) transport.Properties {
	properties := transport.Properties{Ordering: transport.Unordered, InFlight: 16, AckDeadline: b.ackDeadline}
	if b.discards {
		properties.Nack = transport.NackDiscards
	}
	return properties
}

func (b *broker) Subscribe(ctx context.Context, topic string) (<-chan *message.Message, error) {
	s := &subscription{ctx: ctx, messages: make(chan *message.Message), replaced: make(chan struct{})}
	if previous := b.newest.Swap(s); previous != nil {
		close(previous.replaced)
	}
	return fake.Subscriber(s.messages).Subscribe(ctx, topic)
}

func (*broker) Close() error { return nil }

// Publish lets a forwarder use the broker.
func (b *broker) Publish(_ string, messages ...*message.Message) error {
	b.publish(messages...)
	return nil
}

// asSubscriber returns the broker as the router sees it.
func (b *broker) asSubscriber() message.Subscriber {
	if b.inProcess {
		return goChannel{b}
	}
	return b
}

// A goChannel is a broker with the name of Watermill's GoChannel.
type goChannel struct{ *broker }

func (goChannel) String() string { return "gochannel.GoChannel" }

func (b *broker) publish(messages ...*message.Message) {
	for _, msg := range messages {
		b.unacked.Add(1)

		go func() {
			defer b.unacked.Add(-1)
			for b.ctx.Err() == nil && !b.deliver(msg.Copy()) {
				time.Sleep(10 * time.Millisecond) // the redelivery delay
			}
		}()
	}
}

// deliver reports whether the message has left the broker.
func (b *broker) deliver(msg *message.Message) (removed bool) {
	s := b.newest.Load()
	ctx := s.ctx
	if b.setsValue {
		ctx = context.WithValue(ctx, fromBroker{}, true)
	}
	if b.newUUIDs {
		msg.UUID = watermill.NewUUID()
	}

	// Other messages only prepare the path. If they timed out, a leased handler would repeat their effects.
	if id := idOf(msg); b.ackDeadline > 0 && (id == "a" || id == neighbor) {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, b.ackDeadline)
		defer cancel()
	}

	msg.Payload = bytes.Clone(msg.Payload)
	msg.SetContext(ctx)

	// After the send, out is nil, so the loop waits only for the result.
	for out := s.messages; ; out = nil {
		select {
		case out <- msg:
			continue
		case <-msg.Acked():
			return true
		case <-msg.Nacked():
			return b.discards
		case <-s.replaced:
		case <-b.ctx.Done():
		}

		return false
	}
}
