package main

import (
	"context"

	"github.com/ThreeDotsLabs/watermill/message"
)

// countingSubscriber wraps a subscriber and counts its deliveries.
type countingSubscriber struct {
	message.Subscriber
	consumer string
	count    tally
}

// Subscribe implements [message.Subscriber].
func (c countingSubscriber) Subscribe(ctx context.Context, topic string) (<-chan *message.Message, error) {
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
