package fake

import (
	"context"

	"github.com/ThreeDotsLabs/watermill/message"
)

type wrapper struct {
	message.Subscriber

	// subscribe is not a SubscriberFunc, because the router does not look inside a struct that holds two subscribers.
	subscribe func(context.Context, string) (<-chan *message.Message, error)
	close     func() error
}

func (w *wrapper) Subscribe(ctx context.Context, topic string) (<-chan *message.Message, error) {
	return w.subscribe(ctx, topic)
}

func (w *wrapper) Close() error { return w.close() }

// Wrap returns a subscriber that embeds inner and replaces its Subscribe method. As with an
// application's wrapper, the router can inspect inner, and Close closes it.
func Wrap(inner message.Subscriber, subscribe SubscriberFunc) message.Subscriber {
	return &wrapper{Subscriber: inner, subscribe: subscribe, close: inner.Close}
}

// WithClose is like [Wrap], but replaces the Close method.
func WithClose(inner message.Subscriber, closeFunc func() error) message.Subscriber {
	return &wrapper{Subscriber: inner, subscribe: inner.Subscribe, close: closeFunc}
}

// BeforeSubscribe wraps inner, and calls before at the start of each Subscribe call.
func BeforeSubscribe(inner message.Subscriber, before func(context.Context)) message.Subscriber {
	return Wrap(inner, func(ctx context.Context, topic string) (<-chan *message.Message, error) {
		before(ctx)
		return inner.Subscribe(ctx, topic)
	})
}

// AfterSubscribe wraps inner, and calls after at the end of each Subscribe call, even if the call fails.
func AfterSubscribe(inner message.Subscriber, after func(context.Context)) message.Subscriber {
	return Wrap(inner, func(ctx context.Context, topic string) (<-chan *message.Message, error) {
		defer after(ctx)
		return inner.Subscribe(ctx, topic)
	})
}

// WithContext wraps inner, and subscribes to it with the context that change returns.
func WithContext(inner message.Subscriber, change func(context.Context) context.Context) message.Subscriber {
	return Wrap(inner, func(ctx context.Context, topic string) (<-chan *message.Message, error) {
		return inner.Subscribe(change(ctx), topic)
	})
}

// EndAtClose wraps inner, and cancels its subscriptions in Close. That is how the router stops a
// subscriber with a Joiner.
func EndAtClose(inner message.Subscriber) message.Subscriber {
	closed, markClosed := context.WithCancel(context.Background())
	cancelable := WithContext(inner, func(ctx context.Context) context.Context {
		ctx, cancel := context.WithCancel(ctx)
		context.AfterFunc(closed, cancel)
		return ctx
	})

	return WithClose(cancelable, func() error {
		markClosed()
		return inner.Close()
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
