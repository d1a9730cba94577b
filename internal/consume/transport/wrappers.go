package transport

import (
	"context"
	"fmt"
	"slices"
	"sync"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/internal/base/introspect"
	"github.com/watermill-inbox/watermill-inbox/internal/base/telemetry"
	"github.com/watermill-inbox/watermill-inbox/internal/base/unwrap"
)

// Wrapper is embedded by this library's subscriber wrappers, which [Inspect] skips.
type Wrapper struct{ message.Subscriber }

// String returns the name of the wrapped subscriber, so that Watermill's logs and metrics keep it.
func (w Wrapper) String() string { return telemetry.Component(w.Subscriber) }

// transparent marks the wrappers that [foreignLayers] omits.
func (Wrapper) transparent() {}

// Named returns a placeholder for a subscriber of which only the name is known. [Inspect] trusts
// that name. Only the String method can be called.
func Named(name string) message.Subscriber { return named{name: name} }

// named is the result of [Named]. Its Subscriber is nil.
type named struct {
	message.Subscriber
	name string
}

func (n named) String() string { return n.name }

// Hidden is like [Named], but [Inspect] treats the result as a wrapper that forwards the name.
func Hidden(name string) message.Subscriber { return hidden{name: name} }

// hidden is the result of [Hidden]. It has a separate type, so that [knownName] does not trust its name.
type hidden named

func (h hidden) String() string { return h.name }

// foreignLayers unwraps the subscribers, and returns every wrapper and wrapped subscriber that it
// finds, except this library's wrappers. It also returns the number of subscriptions that
// [Parallel] opens, or 0 without Parallel.
func foreignLayers(subscribers []message.Subscriber) (layers []message.Subscriber, subscriptions int) {
	for _, s := range subscribers {
		for _, layer := range unwrap.Layers(s) {
			if p, ok := layer.(*parallel); ok {
				subscriptions = max(subscriptions, p.subscriptions)
				continue
			}

			if _, isOurs := layer.(interface{ transparent() }); !isOurs {
				layers = append(layers, layer)
			}
		}
	}

	return layers, subscriptions
}

// skipDecorators removes Watermill's decorators from around an application's subscriber that states its ordering
// or its nacks. Around any other subscriber, they count as wrappers, because programs may rely on the resulting order.
func skipDecorators(topic string, layers []message.Subscriber) []message.Subscriber {
	inner := slices.IndexFunc(layers, func(s message.Subscriber) bool { return !introspect.IsSubscriberDecorator(s) })
	if inner <= 0 {
		return layers
	}

	own := propertiesOf(layers[inner], topic)
	inherited := inheritedBy(layers[inner])
	if own.Ordering != inherited.Ordering || own.Nack != inherited.Nack {
		return layers[inner:]
	}

	return layers
}

// ForBatches returns a subscriber with enough messages in flight for batches of the given size. It
// returns s if s does not support that.
func ForBatches(s message.Subscriber, size int) message.Subscriber {
	resizable, ok := s.(interface{ WithBatches(int) message.Subscriber })
	if !ok || size <= 0 {
		return s
	}

	// An application's wrapper can inherit WithBatches from an embedded subscriber. The method
	// then returns that subscriber without the wrapper. Detect this by comparing packages, and
	// keep s in that case.
	sized := resizable.WithBatches(size)
	if introspect.TypeOf(sized).Package != introspect.TypeOf(s).Package {
		return s
	}

	return sized
}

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

func checkParallel(s message.Subscriber, n int) error {
	if n < 1 {
		return fmt.Errorf("Parallel requires at least 1 subscription, got %d", n)
	}
	if telemetry.Component(s) == goChannelName && isGoChannel(s) {
		return fmt.Errorf("Parallel cannot be used with GoChannel, because each of the %d subscriptions would receive every message; remove Parallel", n)
	}
	return nil
}

func isGoChannel(s message.Subscriber) bool {
	layers, _ := foreignLayers([]message.Subscriber{s})
	t, _ := recognize("", layers)
	return t.Name == goChannelName
}

// parallel merges n subscriptions.
type parallel struct {
	Wrapper
	subscriptions int
	err           error
}

// Subscribe subscribes n times. If one of those calls fails, it cancels the other subscriptions.
func (p *parallel) Subscribe(ctx context.Context, topic string) (<-chan *message.Message, error) {
	if p.err != nil {
		return nil, p.err
	}

	traits := Inspect(topic, 0, p.Subscriber)
	if traits.OneSubscription {
		return p.Subscriber.Subscribe(ctx, topic)
	}

	// cancel ends the subscriptions. abandon tells their pumps that out may have no receiver any more.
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
			if disconnect != nil {
				disconnect()
			}
			msg.Nack()
		}
	}
}

// UsesDatabase reports whether the publisher, or a publisher that it wraps, accesses a database.
func UsesDatabase(publisher message.Publisher) bool {
	return slices.ContainsFunc(unwrap.Layers(publisher), func(p message.Publisher) bool {
		return introspect.UsesDatabase(p)
	})
}
