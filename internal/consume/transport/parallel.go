package transport

import (
	"context"
	"fmt"
	"sync"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/internal/base/telemetry"
)

// Parallel returns a subscriber that delivers concurrently. It sets the in-flight limit of s to n
// if s supports that, and otherwise subscribes n times. If Parallel returns an error, Subscribe on
// the returned subscriber fails with the same error.
func Parallel(s message.Subscriber, n int) (message.Subscriber, error) {
	if err := checkParallel(s, n); err != nil {
		return &parallel{Wrapper: Wrapper{Subscriber: s}, subscriptions: n, err: err}, err
	}

	if resizable, ok := s.(interface{ WithInFlight(int) message.Subscriber }); ok {
		return resizable.WithInFlight(n), nil
	}

	return &parallel{Wrapper: Wrapper{Subscriber: s}, subscriptions: n}, nil
}

// checkParallel returns an error if n is less than 1, or if s is a GoChannel, which sends every message to each
// subscription.
func checkParallel(s message.Subscriber, n int) error {
	if n < 1 {
		return fmt.Errorf("Parallel requires at least 1 subscription, got %d", n)
	}
	if telemetry.Component(s) == goChannelName && isGoChannel(s) {
		return fmt.Errorf("Parallel cannot be used with GoChannel, because each of the %d subscriptions would receive every message; remove Parallel", n)
	}
	return nil
}

// isGoChannel reports whether s is recognized as Watermill's GoChannel, and does not merely have a type of that name.
func isGoChannel(s message.Subscriber) bool {
	layers, _ := foreignLayers([]message.Subscriber{s})
	t, _ := recognize("", layers)
	return t.Name == goChannelName
}

// parallel merges several subscriptions to one topic into one channel.
type parallel struct {
	Wrapper
	subscriptions int
	err           error // the error of Parallel, which Subscribe returns
}

// Subscribe opens p.subscriptions subscriptions, and starts a pump for each, which forwards its messages to the
// returned channel. That channel is closed when all subscriptions have ended. If one cannot be opened, Subscribe
// cancels the others.
func (p *parallel) Subscribe(ctx context.Context, topic string) (<-chan *message.Message, error) {
	if p.err != nil {
		return nil, p.err
	}

	// On some brokers, such as Google Cloud Pub/Sub, several subscriptions disturb each other, so those get only one.
	traits := Inspect(topic, 0, p.Subscriber)
	if traits.OneSubscription {
		return p.Subscriber.Subscribe(ctx, topic)
	}

	// Stopping has two steps. cancel ends the subscriptions. abandon tells the pumps that out may have no receiver any
	// more, so that they nack their messages. The steps are separate, because a nack is not always safe; see below.
	ctx, cancel := context.WithCancel(ctx)
	out := make(chan *message.Message)
	var pumps sync.WaitGroup
	abandoned, abandon := context.WithCancel(context.WithoutCancel(ctx))

	for range p.subscriptions {
		in, err := p.Subscriber.Subscribe(ctx, topic)
		if err != nil {
			cancel()
			abandon()
			pumps.Wait()
			return nil, err
		}

		pumps.Go(func() { pump(abandoned, in, out, traits.Disconnect) })
	}

	// Normally, the pumps nack their last messages once ctx is canceled. If a nack can remove a message from its
	// queue, they keep waiting for a receiver instead.
	if !cannotRequeue(ctx, &traits) {
		context.AfterFunc(ctx, abandon)
	}

	go func() {
		pumps.Wait()
		cancel()
		abandon()
		close(out)
	}()

	return out, nil
}

// pump forwards messages until in is closed. After ctx is canceled, it nacks a message instead of
// waiting for out, which may have no receiver. disconnect may be nil; see [Traits.Disconnect].
func pump(ctx context.Context, in <-chan *message.Message, out chan<- *message.Message, disconnect func()) {
	for msg := range in {
		select {
		case out <- msg:
		case <-ctx.Done():
			// This subscriber's nack would remove the message from its queue. Closing the connection first makes the
			// broker requeue the message, and the nack then has no effect there.
			if disconnect != nil {
				disconnect()
			}
			msg.Nack()
		}
	}
}
