package fake

import (
	"context"

	"github.com/ThreeDotsLabs/watermill/message"
)

// Subscriber delivers each message sent to the channel to one of its subscriptions. It neither waits
// for acks nor redelivers. A subscription ends when its context is canceled.
type Subscriber chan *message.Message

// Subscribe implements [message.Subscriber].
func (s Subscriber) Subscribe(ctx context.Context, _ string) (<-chan *message.Message, error) {
	out := make(chan *message.Message)
	go func() {
		defer close(out)

		for {
			select {
			case msg := <-s:
				out <- msg
			case <-ctx.Done():
				return
			}
		}
	}()

	return out, nil
}

// Close implements [message.Subscriber].
func (Subscriber) Close() error { return nil }

// Subscription is a subscriber for a single subscription, which reads the channel directly.
// The channel is closed when the subscription's context is canceled.
type Subscription chan *message.Message

// Prefetched returns a subscription that delivers the messages immediately, without waiting for acks.
func Prefetched(messages ...*message.Message) Subscription {
	s := make(Subscription, len(messages))
	for _, msg := range messages {
		s <- msg
	}
	return s
}

// Subscribe implements [message.Subscriber].
func (s Subscription) Subscribe(ctx context.Context, _ string) (<-chan *message.Message, error) {
	context.AfterFunc(ctx, func() { close(s) })
	return s, nil
}

// Close implements [message.Subscriber].
func (Subscription) Close() error { return nil }

// ManualSubscription is like [Subscription], but ignores the context. It ends when the test closes the channel.
type ManualSubscription chan *message.Message

// Subscribe implements [message.Subscriber].
func (s ManualSubscription) Subscribe(context.Context, string) (<-chan *message.Message, error) {
	return s, nil
}

// Close implements [message.Subscriber].
func (ManualSubscription) Close() error { return nil }

// SubscriberFunc adapts a function to [message.Subscriber]. The router cannot inspect a subscriber
// that the function wraps.
type SubscriberFunc func(ctx context.Context, topic string) (<-chan *message.Message, error)

// Serve returns a subscriber that calls serve in a new goroutine for each subscription. The
// subscription delivers what serve sends to out, and ends when serve returns.
func Serve(serve func(ctx context.Context, out chan<- *message.Message)) SubscriberFunc {
	return func(ctx context.Context, _ string) (<-chan *message.Message, error) {
		out := make(chan *message.Message)
		go func() {
			defer close(out)
			serve(ctx, out)
		}()

		return out, nil
	}
}

// Subscribe calls f.
func (f SubscriberFunc) Subscribe(ctx context.Context, topic string) (<-chan *message.Message, error) {
	return f(ctx, topic)
}

// Close implements [message.Subscriber].
func (SubscriberFunc) Close() error { return nil }
