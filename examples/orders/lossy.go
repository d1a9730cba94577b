package main

import (
	"context"
	"sync"

	"github.com/ThreeDotsLabs/watermill/message"
)

// lossySubscriber wraps a subscriber and simulates lost acks by redelivering some messages after they are
// acked. A real broker does this when a connection breaks. The durable inbox, which replaces the
// broker in the default mode, does not.
type lossySubscriber struct {
	message.Subscriber
	consumer string
	dice     *dice
}

// Subscribe implements [message.Subscriber].
func (l lossySubscriber) Subscribe(ctx context.Context, topic string) (<-chan *message.Message, error) {
	in, err := l.Subscriber.Subscribe(ctx, topic)
	if err != nil {
		return nil, err
	}

	out := make(chan *message.Message)
	go func() {
		defer close(out)

		// The redeliveries send on out, so they must finish before it is closed.
		var redeliveries sync.WaitGroup
		defer redeliveries.Wait()

		for msg := range in {
			out <- msg
			if l.dice.roll("lost ack "+l.consumer, msg.Payload) < lostAckRate {
				redeliveries.Go(func() { redeliverAfterAck(ctx, msg, out) })
			}
		}
	}()

	return out, nil
}

// redeliverAfterAck waits for msg to be acked and then delivers a copy of it. It does nothing if msg is nacked.
func redeliverAfterAck(ctx context.Context, msg *message.Message, out chan<- *message.Message) {
	select {
	case <-msg.Acked():
	case <-msg.Nacked():
		return
	case <-ctx.Done():
		return
	}

	repeated := msg.Copy()
	repeated.SetContext(ctx)

	select {
	case out <- repeated:
	case <-ctx.Done():
	}
}
