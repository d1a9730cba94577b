package broker

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/internal/introspect"
	"github.com/watermill-inbox/watermill-inbox/internal/observe/telemetry"
	"github.com/watermill-inbox/watermill-inbox/transport"
)

// This file derives the [Traits] of a subscriber from three sources: the defaults of its type, the properties that it
// or the application states, and its unexported settings.
//
// A subscriber and its wrappers form a list of layers, outermost first. A depth is an index in that list, so a depth
// above 0 means that a wrapper could change the behavior of that layer. A depth of -1 refers to no layer: either no
// subscriber was recognized, or a property comes from the application's configuration. A stated property whose value
// is 0 was not stated.

// Inspect returns the traits of a subscription to topic, such as its ordering and concurrency.
// subscribers are the subscriber's wrappers and the subscriber itself, outermost first, as far as
// they are known. attempts is the handler's limit of failed deliveries; the subscriber uses it to
// report whether the broker would dead-letter a message first.
func Inspect(topic string, attempts int, subscribers ...message.Subscriber) Traits {
	return InspectWith(transport.Properties{}, topic, attempts, subscribers...)
}

// InspectWith is like [Inspect], with the properties that the application has configured.
func InspectWith(config transport.Properties, topic string, attempts int, subscribers ...message.Subscriber) Traits {
	// Start with the defaults of the subscriber's type.
	all, subscriptions := unwrapLayers(subscribers)
	layers := skipDecorators(topic, all)
	t, depth := defaultTraits(topic, layers)
	hasDecorators := len(layers) != len(all)
	t.LacksForeignContextValues = t.LacksForeignContextValues && !hasDecorators // a decorator can add values

	// Stated properties override those defaults. The subscriber's private settings fill in what is not stated.
	s := readStatedProperties(config, topic, attempts, layers)
	t.Err = s.err
	if s.nack.value == transport.NackDiscards {
		t.addWarnings(logNackDiscards)
	}
	t.MayLackExchange = s.inheritsNackWithoutExchange(layers)

	// The settings can be read only from a layer whose type was recognized. applyPrivateSettings changes both t and s.
	if depth != unrecognizedDepth && !t.KnownOnlyByName {
		t.applyPrivateSettings(layers[depth], depth, &s)
	}

	if t.behavesUnwrapped(layers, depth) {
		// No wrapper changes the subscriber's behavior, so the steps below treat it as unwrapped.
		depth = 0
	}

	// Name an unrecognized subscriber after the layer that states its ordering, or else after the outermost layer.
	if t.Name == "" && len(layers) > 0 {
		t.Name = telemetry.TypeName(layers[max(s.ordering.depth, 0)])
	}

	// Parallel opens only one subscription for such a subscriber, so it has no effect on the traits.
	if t.NeedsSingleSubscription {
		subscriptions = 0
	}

	// Package rabbitmq's subscriber has the method InOrder. Any subscriber with that method gets the same default for
	// how long a delivery may stay unacked.
	if _, ok := firstImplementing[interface{ InOrder() bool }](layers); ok {
		t.HoldLimit = cmp.Or(t.HoldLimit, longHoldLimit)
	}

	t.setOrdering(s.ordering, depth, subscriptions)
	t.setLimits(s, subscriptions)

	// A subscriber's own method is more reliable than the metadata key, which survives republishing.
	t.Redelivered = IsMarkedRedelivered
	if layer, ok := firstImplementing[interface{ Redelivered(*message.Message) bool }](layers); ok {
		t.Redelivered = layer.Redelivered
	}

	if layer, ok := firstImplementing[interface{ GiveBack(*message.Message) }](layers); ok {
		t.Requeue = layer.GiveBack
	}

	return t
}

// unrecognizedDepth is the depth of a subscriber that has no entry in knownTraits.
const unrecognizedDepth = -1

// defaultTraits returns the default traits of the outermost known subscriber, and its depth. If no layer has a known
// type, candidateNames can still supply a known name. The depth is then len(layers) or more, so the subscriber counts as
// wrapped, and the depth must not be used as an index.
func defaultTraits(topic string, layers []message.Subscriber) (t Traits, depth int) {
	// A subscriber that embeds Described states all its properties, so it gets no defaults, whatever its name.
	if layer, ok := firstImplementing[interface{ described() Described }](layers); ok {
		d := layer.described()
		return Traits{
			Name:                      telemetry.TypeName(d.subscriber),
			Ordering:                  Unknown,
			StatesOwnProperties:       true,
			LacksForeignContextValues: d.subscriber == layers[0],
			Kafka:                     d.kafka,
		}, unrecognizedDepth
	}

	names, firstLookalike := candidateNames(layers)

	t = Traits{Ordering: Unknown, OrderingReason: "the subscriber is unknown", MayOrder: true}
	depth = slices.IndexFunc(names, func(name string) bool { return knownTraits[name].Ordering != "" })
	if depth != unrecognizedDepth {
		name := names[depth]
		t = knownTraits[name]
		t.Name = name
		t.OrderingReason = "the default for " + name

		// A wrapper contains watermill-sql, or forwards its name. A type that merely has that name does not count.
		t.WrapsSQL = name == sqlName && depth > 0 && depth < firstLookalike

		// A FIFO queue keeps the order of each message group.
		if (name == sqsName || name == snsName) && strings.HasSuffix(topic, ".fifo") {
			t.MayOrder = true
			t.OrdersMessageGroups = true
		}

		t.KnownOnlyByName = depth >= len(layers)

		// EmptyMessagesAreReal and the default HoldLimit apply only if no wrapper can change the subscriber's behavior.
		// Watermill's AMQP subscriber is the exception, because a closing AMQP channel yields empty deliveries.
		if t.behavesUnwrapped(layers, depth) {
			t.EmptyMessagesAreReal = name != amqpName
			t.HoldLimit = cmp.Or(t.HoldLimit, ShortHoldLimit)
		}

		if name == goChannelName {
			// The outermost layer must be the GoChannel itself, or present itself under that name.
			t.InProcess = telemetry.Component(layers[0]) == name
		}
	}

	t.IsFanOut = slices.Contains(names, fanOutName)

	// The outermost layer decides what the contexts of the messages can contain. This library's RabbitMQ and inbox
	// subscribers put no foreign value, such as a transaction of watermill-sql, in them.
	if len(layers) > 0 {
		outer := introspect.TransportName(layers[0])
		t.LacksForeignContextValues = isRabbitMQ(layers[0]) || outer == inboxName

		// An outermost layer from watermill-sql itself is not an application's wrapper.
		t.WrapsSQL = t.WrapsSQL && !strings.HasPrefix(outer, "sql.")

		// If no layer's type was recognized, watermill-sql may be hidden inside. Only the messages can show that.
		noTypeRecognized := depth == unrecognizedDepth || t.KnownOnlyByName
		t.MayWrapSQL = noTypeRecognized && !t.LacksForeignContextValues && !t.WrapsSQL
	}

	return t, depth
}

// candidateNames lists the names under which knownTraits may have the subscriber, most reliable first. It starts with
// the layers' types, so the index of such a name is its depth. The results of String methods follow. From the index
// firstLookalike on, the names belong to types that only resemble a known subscriber.
func candidateNames(layers []message.Subscriber) (names []string, firstLookalike int) {
	names = make([]string, len(layers))
	for i, layer := range layers {
		names[i] = knownTraitsKey(layer)
	}

	// A wrapper can forward the name of a subscriber that is hidden inside it. Any type can return
	// that name, so it counts only as a wrapped subscriber.
	for _, layer := range layers {
		if s, ok := layer.(fmt.Stringer); ok {
			names = append(names, s.String())
		}
	}

	firstLookalike = len(names)

	// A type from another import path can have the name of a known subscriber. If that subscriber is ordered, the type
	// counts as ordered too. That is the safe side, because the router lets messages of an unordered subscriber
	// overtake each other.
	for _, layer := range layers {
		if name := telemetry.TypeName(layer); knownTraits[name].Ordering == Ordered {
			names = append(names, name)
		}
	}

	return names, firstLookalike
}

// behavesUnwrapped reports whether the recognized subscriber is unwrapped, or its wrapper declares itself
// equivalent by returning the subscriber's name.
func (t *Traits) behavesUnwrapped(layers []message.Subscriber, depth int) bool {
	if depth <= 0 || t.KnownOnlyByName {
		return depth == 0
	}

	s, ok := layers[0].(fmt.Stringer)
	return ok && s.String() == t.Name
}

// knownTraitsKey returns the name under which [knownTraits] would list s.
func knownTraitsKey(s message.Subscriber) string {
	if n, ok := s.(named); ok {
		return n.name
	}
	return introspect.TransportName(s)
}

// setOrdering applies a stated ordering and the effect of wrappers. depth is that of the recognized subscriber, and
// subscriptions is the number that [Parallel] opens, or 0.
func (t *Traits) setOrdering(s statedValue[transport.Ordering], depth, subscriptions int) {
	// brokerOrders is true if the broker keeps the order even across several subscriptions. A type whose default is
	// Ordered counts as such.
	brokerOrders := t.Ordering == Ordered

	// A stated ordering replaces the default. It starts as Ordered, and the switch below corrects that for Unordered.
	isStated := s.value != 0
	if isStated {
		t.Ordering = Ordered
		t.OrderingReason = "stated by the subscriber"
		t.MayOrder = false

		// From here on, only a wrapper around the layer that states the ordering can change that ordering.
		depth = s.depth
		if s.depth == configuredDepth {
			t.OrderingReason = "SubscriberConfig.Transport"
		}
	}

	switch s.value {
	case transport.Unordered:
		t.Ordering = Unordered
		t.OrdersMessageGroups = false
		brokerOrders = false
	case transport.OrderedByTopic:
		t.IsSingleSequence = !t.Partitioned
	case transport.OrderedByGroup:
		t.IsSingleSequence = false
		t.OrdersMessageGroups = true
		brokerOrders = true
	}

	if s.fromMethod { // InOrder also tells whether deliveries are concurrent
		t.OrderingReason = "the subscriber's in-flight limit"
		t.Concurrent = t.Ordering == Unordered
	}

	// Several subscriptions break the order, unless the broker keeps it, or transport.Properties state OrderedByTopic.
	// The method InOrder alone is not enough, because it describes only one subscription.
	orderedByProperties := s.value == transport.OrderedByTopic && s.fromProperties
	parallelBreaksOrder := subscriptions > 1 && !brokerOrders && !orderedByProperties

	switch {
	case parallelBreaksOrder:
		t.Ordering = Unordered
		t.OrderingReason = "router.Parallel"
		t.MayOrder = t.OrdersMessageGroups
	case depth > 0 && t.Ordering == Unordered:
		t.Ordering = Unknown
		t.OrderingReason = t.Name + " is unordered, but its wrapper may add an order"
		t.MayOrder = true
		t.WrapsUnordered = t.KnownOnlyByName || isStated
	}
}

// setLimits applies the in-flight limit, the ack deadline and the effect of a nack from s. subscriptions is the number
// that [Parallel] opens, or 0. setLimits must run after setOrdering, because it can overwrite Concurrent.
func (t *Traits) setLimits(s statedProperties, subscriptions int) {
	if limit := s.inFlight; limit.value > 0 {
		t.InFlight = limit.value

		// With DeclaresInFlight, the router can make stored messages share this limit. For watermill-sql
		// (DeliversSerially), only a limit from the method InFlight counts as declared.
		t.DeclaresInFlight = !t.DeliversSerially || limit.fromMethod
		t.WrapsInFlight = limit.depth > 0

		// A limit above 1 normally means concurrent deliveries. The exception is a limit from the method InFlight:
		// Concurrent then keeps the value that setOrdering has derived from the method InOrder. That exception does not
		// apply if transport.Properties state the ordering, because they replace InOrder's result.
		orderingFromProperties := s.ordering.value != 0 && !s.ordering.fromMethod
		if !limit.fromMethod || orderingFromProperties {
			t.Concurrent = limit.value > 1
		}
	}

	if subscriptions > 1 && !t.DeliversSerially {
		t.InFlight *= subscriptions
		t.Concurrent = true
	}

	t.AckDeadline = max(s.ackDeadline.value, 0)
	if t.AckDeadline > 0 {
		// A held message must still be handled or nacked before its deadline, so a hold may use only half of it.
		t.HoldLimit = min(cmp.Or(t.HoldLimit, ShortHoldLimit), t.AckDeadline/2)
	}

	t.NackMayLoseMessage = s.nack.value == transport.NackDiscards

	// A wrapper might not use the subscriber inside it, so the router cannot rely on that one's dead-lettering.
	if s.nack.value == transport.NackDeadLetters {
		t.DeadLetters = s.nack.depth <= 0
		t.WrapsDeadLetters = s.nack.depth > 0
	}
}

func firstImplementing[I any](layers []message.Subscriber) (I, bool) {
	for _, layer := range layers {
		if found, ok := layer.(I); ok {
			return found, true
		}
	}

	var none I
	return none, false
}
