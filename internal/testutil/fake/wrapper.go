package fake

import (
	"context"

	"github.com/ThreeDotsLabs/watermill/message"
)

type wrapper struct {
	message.Subscriber
	subscribe SubscriberFunc
}

// Wrap returns a subscriber that embeds inner and replaces its Subscribe method. As with an
// application's wrapper, the router can inspect inner, and Close closes it.
func Wrap(inner message.Subscriber, subscribe SubscriberFunc) message.Subscriber {
	return &wrapper{inner, subscribe}
}

func (w *wrapper) Subscribe(ctx context.Context, topic string) (<-chan *message.Message, error) {
	return w.subscribe(ctx, topic)
}

// BeforeSubscribe wraps inner, and calls before at the start of each Subscribe call.
func BeforeSubscribe(inner message.Subscriber, before func(context.Context)) message.Subscriber {
	return Wrap(inner, func(ctx context.Context, topic string) (<-chan *message.Message, error) {
		before(ctx)
		return inner.Subscribe(ctx, topic)
	})
}

// Relay returns a decorator that calls relay for one message at a time. The handler receives the
// messages that relay sends to out.
func Relay(relay func(msg *message.Message, out chan<- *message.Message)) message.SubscriberDecorator {
	return func(inner message.Subscriber) (message.Subscriber, error) {
		return Wrap(inner, func(ctx context.Context, topic string) (<-chan *message.Message, error) {
			in, err := inner.Subscribe(ctx, topic)
			if err != nil {
				return nil, err
			}

			out := make(chan *message.Message)
			go func() {
				defer close(out)
				for msg := range in {
					relay(msg, out)
				}
			}()

			return out, nil
		}), nil
	}
}

// Split returns a decorator that replaces each message with its parts, and delivers them one at a
// time. The message is nacked if any part is nacked, and acked otherwise.
func Split(parts func(*message.Message) []*message.Message) message.SubscriberDecorator {
	return Relay(func(msg *message.Message, out chan<- *message.Message) {
		for _, part := range parts(msg) {
			out <- part
			select {
			case <-part.Acked():
			case <-part.Nacked():
				msg.Nack()
			}
		}

		msg.Ack() // has no effect after a nack
	})
}
