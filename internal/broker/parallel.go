package broker

import (
	"context"
	"fmt"
	"sync"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/internal/observe/telemetry"
)

// Parallel returns a subscriber that delivers concurrently. It sets the in-flight limit of s to n
// if s supports that, and otherwise subscribes n times. If Parallel returns an error, Subscribe on
// the returned subscriber fails with the same error.
func Parallel(s message.Subscriber, n int) (message.Subscriber, error) {
	if err := checkParallel(s, n); err != nil {
		return &parallelSubscriber{Subscriber: s, subscriptions: n, err: err}, err
	}

	resizable, ok := s.(interface{ WithInFlight(int) message.Subscriber })
	if !ok {
		return &parallelSubscriber{Subscriber: s, subscriptions: n}, nil
	}

	// Subscribing n times is no substitute, because each subscription would keep the order of its own messages only.
	sized := resizable.WithInFlight(n)
	if !keepsWrapper(s, sized) {
		err := fmt.Errorf("Parallel would bypass %T, whose WithInFlight returns a type of another package; "+
			"remove Parallel, and give the handler its own subscriber with InFlight %d", s, n)
		return &parallelSubscriber{Subscriber: s, subscriptions: n, err: err}, err
	}

	return sized, nil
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
	layers, _ := unwrapLayers([]message.Subscriber{s})

	const anyTopic = "" // the topic does not affect the name
	t, _ := defaultTraits(anyTopic, layers)
	return t.Name == goChannelName
}

// parallelSubscriber merges several subscriptions to one topic into one channel.
type parallelSubscriber struct {
	Wrapper
	subscriptions int
	err           error // the error of Parallel, which Subscribe returns
}

// Subscribe opens p.subscriptions subscriptions, and starts a goroutine for each, which forwards its messages to the
// returned channel. That channel is closed when all subscriptions have ended. If one cannot be opened, Subscribe
// cancels the others.
func (p *parallelSubscriber) Subscribe(ctx context.Context, topic string) (<-chan *message.Message, error) {
	if p.err != nil {
		return nil, p.err
	}

	// On some brokers, such as Google Cloud Pub/Sub, several subscriptions disturb each other, so those get only one.
	const attemptsUnknown = 0
	traits := Inspect(topic, attemptsUnknown, p.Subscriber)
	if traits.NeedsSingleSubscription {
		return p.Subscriber.Subscribe(ctx, topic)
	}

	// Stopping has two steps. cancel ends the subscriptions. startNacking tells the goroutines that out may have no
	// receiver any more, so that they nack their messages. The steps are separate, because a nack is not always safe;
	// see below.
	ctx, cancel := context.WithCancel(ctx)
	out := make(chan *message.Message)
	var forwarding sync.WaitGroup
	nackCtx, startNacking := context.WithCancel(context.WithoutCancel(ctx))

	for range p.subscriptions {
		in, err := p.Subscriber.Subscribe(ctx, topic)
		if err != nil {
			cancel()
			startNacking()
			forwarding.Wait()
			return nil, err
		}

		forwarding.Go(func() { forwardMessages(nackCtx, in, out, traits.Disconnect) })
	}

	// Normally, the goroutines nack their last messages once ctx is canceled. If a nack can remove a message from its
	// queue, they keep waiting for a receiver instead.
	if !cannotRequeue(ctx, &traits) {
		context.AfterFunc(ctx, startNacking)
	}

	go func() {
		forwarding.Wait()
		cancel()
		startNacking()
		close(out)
	}()

	return out, nil
}

// forwardMessages forwards messages until in is closed. After ctx is canceled, it nacks a message instead of
// waiting for out, which may have no receiver. disconnect may be nil; see [Traits.Disconnect].
func forwardMessages(ctx context.Context, in <-chan *message.Message, out chan<- *message.Message, disconnect func()) {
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
