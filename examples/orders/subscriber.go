package main

import (
	"context"
	"math/rand/v2"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
)

// counted wraps a subscriber and counts its deliveries.
type counted struct {
	message.Subscriber
	consumer string
	count    tally
}

// Subscribe implements [message.Subscriber].
func (c counted) Subscribe(ctx context.Context, topic string) (<-chan *message.Message, error) {
	in, err := c.Subscriber.Subscribe(ctx, topic)
	if err != nil {
		return nil, err
	}
	out := make(chan *message.Message)
	go func() {
		defer close(out)
		for msg := range in {
			c.count.add(c.consumer, delivered)
			out <- msg
		}
	}()
	return out, nil
}

// slowAck is a middleware that delays each ack by up to 10 ms, as a slow network would. This makes
// it more likely that a process is killed after the commit but before the ack.
func slowAck(next message.HandlerFunc) message.HandlerFunc {
	const slowest = 10 * time.Millisecond
	return func(msg *message.Message) ([]*message.Message, error) {
		produced, err := next(msg)
		time.Sleep(rand.N(slowest))
		return produced, err
	}
}
