package router

import (
	"slices"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/internal/introspect"
	"github.com/watermill-inbox/watermill-inbox/internal/introspect/unwrap"
	"github.com/watermill-inbox/watermill-inbox/internal/observe/logline"
	"github.com/watermill-inbox/watermill-inbox/internal/observe/telemetry"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// With an outbox, a forwarder publishes a handler's messages, and the publisher that was passed to AddHandler
// is unused. This file compares the two publishers. A layer is a publisher or one of its wrappers, outermost first.

// outboxPublisher is the type of the publishers that insert messages into an outbox. A handler that was given such
// a publisher expects its messages to go there.
var outboxPublisher = introspect.TypeOf(new(outboxstore.Store).Publisher())

// addPublisherNotice reports that the handler's messages bypass its publisher, and take target instead. That is a risk
// if they can reach another broker, or miss a wrapper that may change them.
func (s handlerSpec) addPublisherNotice(add addNotice, target route) {
	own := withoutDelays(unwrap.Layers(s.publisher))
	used := unwrap.Layers(target.publisher)

	// The publisher of an embedded router's handler includes the router's decorators, which cannot be told from its own
	// wrappers. unusedDecorator checks them all.
	if !s.addedThroughRouter && len(own) > 0 {
		own = own[len(own)-1:]
	}
	if len(own) == 0 || reaches(used, own[0]) {
		return
	}

	innermost := own[len(own)-1]
	wrapper := bypassedWrapper(own[:len(own)-1], used)

	// A wrapper that hides its publisher is the innermost known layer.
	if !mayChangeMessages(wrapper) && hidesPublisher(innermost) && !reaches(used, innermost) {
		wrapper = innermost
	}

	fields := watermill.LogFields{"publish_topic": s.publishTopic}
	if target.publisher != nil {
		fields["route"] = target.name
		fields["forwarded_to"] = telemetry.TypeName(target.publisher)
	}

	switch {
	case mayChangeMessages(wrapper):
		fields["wrapper"] = telemetry.TypeName(wrapper)
		fields["detail"] = "The messages that this handler returns are inserted into the outbox, so they do not pass this wrapper of the publisher that was passed to AddHandler. If it encrypts or redacts them, the broker receives the originals."
		fields["remedy"] = "Use the wrapped publisher as Config.Publisher or in Config.Routes, in the process that forwards the topic. Then pass nil to AddHandler."
		add(logPublisherUnused, fields)

	case target.publisher == nil:
		fields["detail"] = "The messages that this handler returns are inserted into the outbox instead of being sent to the publisher that was passed to AddHandler. This router does not forward their topic."
		fields["remedy"] = "To use that publisher, set it as Config.Publisher or add it to Config.Routes. If another process forwards the topic, pass nil to AddHandler."
		add(logline.Caution(logPublisherUnused), fields)

	default:
		differs := !reaches(used, innermost) && introspect.PublishersDiffer(innermost, used[len(used)-1], s.publishTopic)
		add(logPublisherUnused.OrAdvisory(differs), fields)
	}
}

// reaches reports whether a message in the outbox arrives at publisher. used has the layers of the forwarder's publisher.
func reaches(used []message.Publisher, publisher message.Publisher) bool {
	isPublisher := func(layer message.Publisher) bool { return introspect.Identical(layer, publisher) }
	return introspect.TypeOf(publisher) == outboxPublisher || slices.ContainsFunc(used, isPublisher)
}

// hidesPublisher reports whether innermost, the last layer of a publisher, is itself a wrapper.
func hidesPublisher(innermost message.Publisher) bool {
	return introspect.TransportName(innermost) == "" && introspect.Holds[message.Publisher](innermost)
}

// bypassedWrapper returns one of wrappers that has no equivalent in used, the layers of the forwarder's publisher, or
// nil. Watermill's metrics decorator is the last choice, so that it does not hide a wrapper that matters more.
func bypassedWrapper(wrappers, used []message.Publisher) (bypassed message.Publisher) {
	for _, wrapper := range wrappers {
		if slices.ContainsFunc(used, func(layer message.Publisher) bool { return isEquivalent(wrapper, layer) }) {
			continue
		}
		if mayChangeMessages(wrapper) {
			return wrapper
		}

		bypassed = wrapper
	}

	return bypassed
}

// isEquivalent reports whether two wrappers are known to treat messages alike.
func isEquivalent(a, b message.Publisher) bool {
	if introspect.IsMetricsPublisher(a) {
		return introspect.IsMetricsPublisher(b)
	}
	return introspect.SameWrapper(a, b)
}

// mayChangeMessages reports whether wrapper is neither nil nor Watermill's metrics decorator.
func mayChangeMessages(wrapper message.Publisher) bool {
	return wrapper != nil && !introspect.IsMetricsPublisher(wrapper)
}
