package broker

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/transport"
)

// This file collects the properties that are "stated" for a subscriber, that is, declared explicitly instead of being
// inferred from its type. A layer is the subscriber or one of its wrappers, and its depth counts from the outermost.

// statedProperties holds the outermost stated value of each property of a subscriber. A property is stated by
// SubscriberConfig.Transport, by a layer's TransportProperties, or by a method for that property alone.
type statedProperties struct {
	ordering    statedValue[transport.Ordering]
	inFlight    statedValue[int]
	ackDeadline statedValue[time.Duration]
	nack        statedValue[transport.NackEffect]
	err         error // reports invalid properties
}

// configuredDepth is the depth of the properties in SubscriberConfig.Transport.
const configuredDepth = -1

// statedValue is the value of one property, with its source. The zero value means that nothing states the property.
//
// [Inspect] needs the source, because the sources prove different things. For example, InOrder describes only one
// subscription, and a wrapper might not use the subscriber inside it.
type statedValue[T comparable] struct {
	value          T
	depth          int  // of the layer that states value
	fromMethod     bool // value comes from a method for this property alone, such as InOrder
	fromProperties bool // value comes from transport.Properties; both flags are set if the two sources agree
}

// setFromPrivateSettings stores a value that was read from the private settings of the layer at depth, so neither
// source flag is set.
func (s *statedValue[T]) setFromPrivateSettings(value T, depth int) {
	*s = statedValue[T]{value: value, depth: depth}
}

// merge replaces s with the value that the layer at depth states for the property. It keeps s if the layer states none.
// The layer has up to three values, each of which is zero if it is absent. own is from its TransportProperties. method
// is from the method for this property alone, such as InOrder. inherited is from the TransportProperties of a
// subscriber of this library that the layer is or embeds.
//
// Normally own wins. However, a wrapper that embeds such a subscriber inherits both methods, and may override only
// InOrder, for example. own then still describes the embedded subscriber, and equals inherited. In that case, method
// wins.
func (s *statedValue[T]) merge(depth int, own, method, inherited T) {
	var none T
	if own != none && own != inherited {
		*s = statedValue[T]{value: own, depth: depth, fromMethod: own == method, fromProperties: true}
	} else if method != none {
		*s = statedValue[T]{value: method, depth: depth, fromMethod: true}
	}
}

// Inherited holds the properties that a subscriber of this library states itself. With them, [statedValue.merge] can
// tell whether a wrapper has overridden TransportProperties or merely inherited it. The subscriber embeds Inherited, so
// that it needs no exported method.
type Inherited struct {
	properties *transport.Properties // a pointer keeps the subscriber comparable

	mayLackExchange bool // see [Traits.MayLackExchange]
}

// Inherit returns the Inherited for the result of a subscriber's TransportProperties.
func Inherit(p transport.Properties) Inherited { return Inherited{properties: &p} }

// WithoutExchange returns i for a RabbitMQ subscriber that has NoRequeueOnNack, but names no dead-letter exchange.
// It is not a method, because the subscriber that embeds i would export it.
func WithoutExchange(i Inherited) Inherited {
	i.mayLackExchange = true
	return i
}

// lacksExchange reports whether i is a result of [WithoutExchange].
func (i Inherited) lacksExchange() bool { return i.mayLackExchange }

// inheritsNackWithoutExchange reports whether the effect of a nack is stated only by a subscriber with
// [WithoutExchange], and not by the application or a wrapper.
func (s *statedProperties) inheritsNackWithoutExchange(layers []message.Subscriber) bool {
	if s.nack.value != transport.NackDeadLetters || s.nack.fromProperties {
		return false
	}

	heir, ok := layers[s.nack.depth].(interface{ lacksExchange() bool })
	return ok && heir.lacksExchange()
}

// inheritedProperties returns the properties that were passed to [Inherit], or nil for the zero Inherited.
// [inheritedBy] finds this method on a subscriber that embeds i.
func (i Inherited) inheritedProperties() *transport.Properties { return i.properties }

// inheritedBy returns the properties of the [Inherited] that layer embeds, or the zero value.
func inheritedBy(layer message.Subscriber) transport.Properties {
	heir, ok := layer.(interface{ inheritedProperties() *transport.Properties })
	if !ok || heir.inheritedProperties() == nil {
		return transport.Properties{}
	}
	return *heir.inheritedProperties()
}

// Described is embedded by a subscriber of this library that states all its properties. Nothing is
// inferred from its name, which a subscriber of Watermill may share.
type Described struct {
	subscriber message.Subscriber
	kafka      KafkaSettings // zero for another broker
}

// described returns d. [Inspect] finds this method on a subscriber that embeds d.
func (d Described) described() Described { return d }

// readStatedProperties applies the layers from the inside out, and config last, so that the outermost value wins. s.err
// likewise reports only the outermost invalid source. attempts is the handler's limit of failed deliveries, which the
// method DeadLetters compares with the broker's limit.
func readStatedProperties(config transport.Properties, topic string, attempts int, layers []message.Subscriber) (s statedProperties) {
	for depth, layer := range slices.Backward(layers) {
		own := propertiesOf(layer, topic)
		s.mergeLayer(depth, own, propertyMethods(layer, attempts), inheritedBy(layer))
		s.err = cmp.Or(validateProperties("the subscriber's TransportProperties", own), s.err)
	}

	var noMethods, noneInherited transport.Properties
	s.mergeLayer(configuredDepth, config, noMethods, noneInherited)
	s.err = cmp.Or(validateProperties("SubscriberConfig.Transport", config), s.err)

	return s
}

// mergeLayer calls [statedValue.merge] for each property that the layer at depth can state.
func (s *statedProperties) mergeLayer(depth int, own, methods, inherited transport.Properties) {
	// merge ignores an ordering that is only inherited, in favor of InOrder. If the layer has no InOrder, that would
	// leave no ordering at all, so the inherited one counts as the layer's own.
	if methods.Ordering == 0 {
		inherited.Ordering = 0
	}

	s.ordering.merge(depth, own.Ordering, methods.Ordering, inherited.Ordering)
	s.inFlight.merge(depth, own.InFlight, methods.InFlight, inherited.InFlight)
	s.ackDeadline.merge(depth, own.AckDeadline, methods.AckDeadline, inherited.AckDeadline)
	s.nack.merge(depth, own.Nack, methods.Nack, inherited.Nack)
}

func propertiesOf(layer message.Subscriber, topic string) transport.Properties {
	if describer, ok := layer.(transport.Describer); ok {
		return describer.TransportProperties(topic)
	}
	return transport.Properties{}
}

// propertyMethods returns the results of the optional methods that each state one property. A negative result becomes
// 0, which means that the property is not stated.
func propertyMethods(layer message.Subscriber, attempts int) (p transport.Properties) {
	if s, ok := layer.(interface{ InOrder() bool }); ok {
		p.Ordering = transport.Unordered
		if s.InOrder() {
			p.Ordering = transport.OrderedByTopic
		}
	}

	if s, ok := layer.(interface{ InFlight() int }); ok {
		p.InFlight = max(s.InFlight(), 0)
	}

	if s, ok := layer.(interface{ AckDeadline() time.Duration }); ok {
		p.AckDeadline = max(s.AckDeadline(), 0)
	}

	if s, ok := layer.(interface{ DeadLetters(attempts int) bool }); ok && s.DeadLetters(attempts) {
		p.Nack = transport.NackDeadLetters // if DeadLetters returns false, a nack may still not requeue
	}

	return p
}

// validateProperties returns an error for each invalid property. source names their origin in those errors.
func validateProperties(source string, p transport.Properties) (err error) {
	check := func(invalid bool, field string, value any, fix string) {
		if invalid {
			err = errors.Join(err, fmt.Errorf("%s.%s is %v; use %s, or leave it unset", source, field, value, fix))
		}
	}

	check(p.Ordering < 0 || p.Ordering > transport.OrderedByGroup,
		"Ordering", p.Ordering, "transport.Unordered, transport.OrderedByTopic or transport.OrderedByGroup")
	check(p.InFlight < 0,
		"InFlight", p.InFlight, "at least 1")
	check(p.InFlight > 1 && p.Ordering == transport.OrderedByTopic,
		"InFlight", p.InFlight, "1 with transport.OrderedByTopic")
	check(p.AckDeadline != 0 && p.AckDeadline < time.Millisecond,
		"AckDeadline", p.AckDeadline, "at least 1ms, such as 30 * time.Second")
	check(p.Nack < 0 || p.Nack > transport.NackDiscards,
		"Nack", p.Nack, "transport.NackRequeues, transport.NackDeadLetters or transport.NackDiscards")

	return err
}
