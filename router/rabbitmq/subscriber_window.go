package rabbitmq

import (
	"context"

	"github.com/ThreeDotsLabs/watermill/message"
)

// window is a Subscriber with a different in-flight limit, as [Subscriber.WithInFlight] returns it.
// It shares everything else with that subscriber, including the connection.
type window struct {
	*Subscriber
	inFlight int
}

// Subscribe is like [Subscriber.Subscribe], but delivers up to w.inFlight messages concurrently.
func (w *window) Subscribe(ctx context.Context, topic string) (<-chan *message.Message, error) {
	return w.subscribe(ctx, topic, w.inFlight)
}

// InFlight returns the maximum number of messages that a subscription delivers concurrently.
func (w *window) InFlight() int { return w.inFlight }

// InOrder reports whether messages are delivered in order, which requires an in-flight limit of 1.
func (w *window) InOrder() bool { return w.inFlight == 1 }

// WithBatches returns w unchanged, because w already has its own in-flight limit.
func (w *window) WithBatches(int) message.Subscriber { return w }
