package transport

import (
	"context"
	"fmt"
	"reflect"
	"sync"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/internal/telemetry"
	"github.com/watermill-inbox/watermill-inbox/internal/unwrap"
)

// Wrapper is embedded by this library's subscriber wrappers, which [Inspect] skips.
type Wrapper struct{ message.Subscriber }

// String returns the name of the wrapped subscriber, so that Watermill's logs and metrics keep it.
func (w Wrapper) String() string { return telemetry.Component(w.Subscriber) }

func (Wrapper) transparent() {}

// Named returns a placeholder for a subscriber of which only the name is known. Only its String
// method can be called.
func Named(name string) message.Subscriber { return named{name: name} }

type named struct {
	message.Subscriber
	name string
}

func (n named) String() string { return n.name }

// foreignLayers unwraps the subscribers, and returns every wrapper and wrapped subscriber that it
// finds, except this library's wrappers. It also returns the number of subscriptions that
// [Parallel] opens, or 0 without Parallel.
func foreignLayers(subscribers []message.Subscriber) (layers []message.Subscriber, subscriptions int) {
	for _, s := range subscribers {
		for _, layer := range unwrap.Layers(s) {
			if p, ok := layer.(*parallel); ok {
				subscriptions = max(subscriptions, p.n)
			} else if _, ok := layer.(interface{ transparent() }); !ok {
				layers = append(layers, layer)
			}
		}
	}
	return layers, subscriptions
}

// ForBatches returns a subscriber with enough messages in flight for batches of the given size. It
// returns s if s does not support that.
func ForBatches(s message.Subscriber, size int) message.Subscriber {
	if b, ok := s.(interface{ WithBatches(int) message.Subscriber }); ok && size > 0 {
		// An application's wrapper can inherit WithBatches from an embedded subscriber. The method
		// then returns that subscriber without the wrapper. Detect this by comparing packages, and
		// keep s in that case.
		if sized := b.WithBatches(size); packageOf(sized) == packageOf(s) {
			return sized
		}
	}
	return s
}

func packageOf(s message.Subscriber) string {
	return reflect.Indirect(reflect.ValueOf(s)).Type().PkgPath()
}

// Parallel returns a subscriber that delivers concurrently. It sets the in-flight limit of s to n
// if s supports that, and otherwise subscribes n times. If Parallel returns an error, Subscribe on
// the returned subscriber fails with the same error.
func Parallel(s message.Subscriber, n int) (_ message.Subscriber, err error) {
	switch w, ok := s.(interface{ WithInFlight(int) message.Subscriber }); {
	case n < 1:
		err = fmt.Errorf("Parallel requires at least 1 subscription, got %d", n)
	case telemetry.Component(s) == goChannelName:
		err = fmt.Errorf("Parallel cannot be used with GoChannel, because each of the %d subscriptions would receive every message; remove Parallel", n)
	case ok:
		return w.WithInFlight(n), nil
	}
	return &parallel{Wrapper{s}, n, err}, err
}

// parallel merges n subscriptions.
type parallel struct {
	Wrapper
	n   int
	err error
}

// Subscribe subscribes n times. If one of those calls fails, it cancels the other subscriptions.
func (p *parallel) Subscribe(ctx context.Context, topic string) (<-chan *message.Message, error) {
	if p.err != nil {
		return nil, p.err
	}
	ctx, cancel := context.WithCancel(ctx)
	out := make(chan *message.Message)
	var open sync.WaitGroup
	// A subscriber that cannot requeue needs a receiver for its last messages, unless Subscribe fails.
	receiving, traits := ctx, Inspect(topic, 0, p.Subscriber)
	if traits.CannotRequeue() {
		receiving = context.WithoutCancel(ctx)
	}
	abandoned, abandon := context.WithCancel(receiving)
	for range p.n {
		in, err := p.Subscriber.Subscribe(ctx, topic)
		if err != nil {
			cancel()
			abandon()
			open.Wait()
			return nil, err
		}
		open.Go(func() { pump(abandoned, in, out, traits.Disconnect) })
	}
	go func() {
		open.Wait()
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
			if disconnect != nil {
				disconnect()
			}
			msg.Nack()
		}
	}
}
