package transport

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
)

// A statement holds the outermost stated value of each property of a subscriber.
type statement struct {
	ordering stated[inbox.Ordering]
	inFlight stated[int]
	deadline stated[time.Duration]
	nack     stated[inbox.NackEffect]
	err      error
}

// configured is the depth of the properties in SubscriberConfig.Transport.
const configured = -1

type stated[T comparable] struct {
	value  T
	depth  int  // of the layer that states value
	method bool // value comes from a method for this property alone, such as InOrder
}

func (s *stated[T]) set(value T, depth int) {
	if value != *new(T) {
		*s = stated[T]{value: value, depth: depth}
	}
}

// merge applies a layer that returns own from TransportProperties and method from the property's method.
// A wrapper that embeds a subscriber inherits both and may override either. It has overridden the
// property's method if the result differs from inner, the result of the wrapped subscriber.
func (s *stated[T]) merge(depth int, own, method, inner T) {
	var none T
	if s.set(own, depth); method != none && (own == none || own == method || method != inner) {
		*s = stated[T]{method, depth, true}
	}
}

func readStatement(config inbox.TransportProperties, topic string, attempts int, layers []message.Subscriber) (s statement) {
	var inner inbox.TransportProperties
	apply := func(depth int, source string, own, methods inbox.TransportProperties) {
		s.ordering.merge(depth, own.Ordering, methods.Ordering, inner.Ordering)
		s.inFlight.merge(depth, own.InFlight, methods.InFlight, inner.InFlight)
		s.deadline.merge(depth, own.AckDeadline, methods.AckDeadline, inner.AckDeadline)
		s.nack.merge(depth, own.Nack, methods.Nack, inner.Nack)
		inner, s.err = methods, cmp.Or(validate(source, own), s.err)
	}
	for depth, layer := range slices.Backward(layers) {
		apply(depth, "the subscriber's TransportProperties", propertiesOf(layer, topic), propertyMethods(layer, attempts))
	}
	apply(configured, "SubscriberConfig.Transport", config, inbox.TransportProperties{})
	return s
}

func propertiesOf(layer message.Subscriber, topic string) (none inbox.TransportProperties) {
	if t, ok := layer.(inbox.Transport); ok {
		return t.TransportProperties(topic)
	}
	return none
}

// propertyMethods returns the results of the optional methods that each state one property.
func propertyMethods(layer message.Subscriber, attempts int) (p inbox.TransportProperties) {
	if s, ok := layer.(interface{ InOrder() bool }); ok {
		if p.Ordering = inbox.Unordered; s.InOrder() {
			p.Ordering = inbox.OrderedByTopic
		}
	}
	if s, ok := layer.(interface{ InFlight() int }); ok {
		p.InFlight = max(s.InFlight(), 0)
	}
	if s, ok := layer.(interface{ AckDeadline() time.Duration }); ok {
		p.AckDeadline = max(s.AckDeadline(), 0)
	}
	if s, ok := layer.(interface{ DeadLetters(attempts int) bool }); ok && s.DeadLetters(attempts) {
		p.Nack = inbox.NackDeadLetters // false does not prove that a nack requeues
	}
	return p
}

func validate(source string, p inbox.TransportProperties) (err error) {
	check := func(invalid bool, field string, value any, fix string) {
		if invalid {
			err = errors.Join(err, fmt.Errorf("%s.%s is %v; use %s, or leave it unset", source, field, value, fix))
		}
	}
	check(p.Ordering < 0 || p.Ordering > inbox.OrderedByGroup, "Ordering", p.Ordering, "inbox.Unordered, inbox.OrderedByTopic or inbox.OrderedByGroup")
	check(p.InFlight < 0, "InFlight", p.InFlight, "at least 1")
	check(p.InFlight > 1 && p.Ordering == inbox.OrderedByTopic, "InFlight", p.InFlight, "1 with inbox.OrderedByTopic")
	check(p.AckDeadline != 0 && p.AckDeadline < time.Millisecond, "AckDeadline", p.AckDeadline, "at least 1ms, such as 30 * time.Second")
	check(p.Nack < 0 || p.Nack > inbox.NackDiscards, "Nack", p.Nack, "inbox.NackRequeues, inbox.NackDeadLetters or inbox.NackDiscards")
	return err
}
