package broker

import (
	"slices"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/internal/introspect"
	"github.com/watermill-inbox/watermill-inbox/internal/introspect/unwrap"
	"github.com/watermill-inbox/watermill-inbox/internal/observe/telemetry"
)

// Wrapper is embedded by this library's subscriber wrappers, which [Inspect] skips.
type Wrapper struct{ message.Subscriber }

// String returns the name of the wrapped subscriber, so that Watermill's logs and metrics keep it.
func (w Wrapper) String() string { return telemetry.Component(w.Subscriber) }

// transparent marks the wrappers that [unwrapLayers] omits.
func (Wrapper) transparent() {}

// NamedSubscriber returns a placeholder for a subscriber of which only the name is known. [Inspect] applies the traits
// of the subscriber type with that name. Only the String method can be called. middleware.Chain uses the placeholder,
// because a message's context has only the subscriber's name.
func NamedSubscriber(name string) message.Subscriber { return named{name: name} }

// named is the result of [NamedSubscriber]. Its Subscriber is nil.
type named struct {
	message.Subscriber
	name string
}

func (n named) String() string { return n.name }

// HiddenSubscriber is like [NamedSubscriber], but [Inspect] treats the result as a wrapper that forwards the name. The
// router uses it if it learns of a handler only from a message, whose context could name a wrapper as well as the
// subscriber itself.
func HiddenSubscriber(name string) message.Subscriber { return hidden{name: name} }

// hidden is the result of [HiddenSubscriber]. It has a separate type, because [knownTraitsKey] takes the name
// The name of this type appears in log lines.
// of a named for the subscriber's type.
type hidden named

func (h hidden) String() string { return h.name }

// unwrapLayers unwraps the subscribers, and returns every wrapper and wrapped subscriber that it
// finds, except this library's wrappers. It also returns the number of subscriptions that
// [Parallel] opens, or 0 without Parallel.
func unwrapLayers(subscribers []message.Subscriber) (layers []message.Subscriber, subscriptions int) {
	for _, s := range subscribers {
		for _, layer := range unwrap.Layers(s) {
			if p, ok := layer.(*parallelSubscriber); ok {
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

// skipDecorators returns layers without the leading decorators of Watermill, if the first other layer states its own
// ordering or the effect of its nacks. [Inspect] then trusts those properties as it does for an unwrapped subscriber.
//
// Around any other subscriber, the decorators stay and count as wrappers. A wrapper may add an order, so
// the router keeps the order of the messages.
func skipDecorators(topic string, layers []message.Subscriber) []message.Subscriber {
	inner := slices.IndexFunc(layers, func(s message.Subscriber) bool { return !introspect.IsSubscriberDecorator(s) })
	if inner <= 0 { // there are only decorators, or no leading ones
		return layers
	}

	// inherited holds what an embedded subscriber of this library states, and is zero if there is none. Only a value
	// that differs from it was stated by the application's own type.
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

	if sized := resizable.WithBatches(size); keepsWrapper(s, sized) {
		return sized
	}
	return s
}

// keepsWrapper reports whether sized, the result of the method WithBatches or WithInFlight of s, can replace s. An
// application's wrapper can inherit those methods from an embedded subscriber. They then return that subscriber without
// the wrapper, so the result belongs to another package.
func keepsWrapper(s, sized message.Subscriber) bool {
	return introspect.TypeOf(sized).Package == introspect.TypeOf(s).Package
}

// UsesDatabase reports whether the publisher, or a publisher that it wraps, accesses a database. The forwarder then
// uses few workers by default, because each publish takes a connection that the application may need.
func UsesDatabase(publisher message.Publisher) bool {
	return slices.ContainsFunc(unwrap.Layers(publisher), func(p message.Publisher) bool {
		return introspect.UsesDatabase(p)
	})
}
