package router

import (
	"slices"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/internal/base/introspect"
	"github.com/watermill-inbox/watermill-inbox/internal/base/telemetry"
	"github.com/watermill-inbox/watermill-inbox/internal/base/unwrap"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// With an outbox, a forwarder publishes a handler's messages, and the publisher that was passed to AddHandler
// is unused. This file compares the two publishers for the warning about that.

// outboxPublisher is the type of the publishers that insert messages into an outbox. A handler that was given such
// a publisher expects its messages to go there, and needs no warning.
var outboxPublisher = introspect.TypeOf(new(outboxstore.Store).Publisher())

// expectsOtherPublisher reports whether the handler was given a broker publisher that its messages
// never reach. target is the publisher to which this router forwards them, or nil.
//
// It decides whether the warning is logged. A layer is a publisher or one of its wrappers, outermost first.
func (s handlerSpec) expectsOtherPublisher(target message.Publisher) bool {
	own := unwrap.Layers(s.publisher)
	if len(own) == 0 {
		return false
	}

	// No warning is needed if one of the layers in own writes to an outbox, or is also a layer of target. For a handler
	// that was added through this package's Router, only the outer layers count: any wrappers from delay.NewPublisher,
	// whose delays the router applies itself, and the first layer after them. A match further inside would mean that
	// the forwarder bypasses that first layer. For a handler that was added to the embedded Watermill router, every
	// layer counts, because the outer layers may come from AddPublisherDecorators.
	if s.addedThroughRouter {
		own = own[:min(leadingDelays(own)+1, len(own))]
	}

	for _, layer := range own {
		if introspect.TypeOf(layer) == outboxPublisher {
			return false
		}

		for _, used := range unwrap.Layers(target) {
			if introspect.Identical(layer, used) {
				return false
			}
		}
	}

	return true
}

// publisherDiffers reports whether target is known to publish the handler's messages differently than the
// handler's own publisher would. Being another instance is no evidence of that. The handler must have a
// publisher, and target may be nil.
//
// If it returns true, Config.Strict turns the warning into a startup error. That requires more evidence than the
// warning itself, for which expectsOtherPublisher is enough.
func (s handlerSpec) publisherDiffers(target message.Publisher) bool {
	own := unwrap.Layers(s.publisher)
	used := unwrap.Layers(target)

	// This router has no publisher for the topic, so it does not publish the messages at all.
	if len(used) == 0 {
		return true
	}

	// A layer is bypassed if target has none of its type. Missing metrics do not affect messages.
	bypassed := func(layer message.Publisher) bool {
		hasSameType := func(u message.Publisher) bool { return introspect.SameType(layer, u) }
		return !introspect.IsMetricsPublisher(layer) && !slices.ContainsFunc(used, hasSameType)
	}

	// For a handler of the embedded router, unusedDecorator checks the wrappers instead.
	if s.addedThroughRouter && slices.ContainsFunc(own[leadingDelays(own):], bypassed) {
		return true
	}

	// No wrapper is known to be bypassed, so compare the publishers inside the wrappers. If the handler's publisher
	// writes to an outbox, it names no broker that could differ.
	innermost := own[len(own)-1]
	if introspect.TypeOf(innermost) == outboxPublisher {
		return false
	}

	return introspect.PublishersDiffer(innermost, used[len(used)-1], s.publishTopic)
}

// unusedPublisherFields returns the fields of [logPublisherUnused].
func unusedPublisherFields(spec handlerSpec, target route) watermill.LogFields {
	fields := watermill.LogFields{"publish_topic": spec.publishTopic}
	if target.publisher == nil {
		fields["detail"] = "The messages that this handler returns are inserted into the outbox instead of being sent to the publisher that was passed to AddHandler. This router does not forward their topic."
		fields["remedy"] = "To use that publisher, set it as Config.Publisher or add it to Config.Routes. If another process forwards the topic, pass nil to AddHandler."
	} else {
		fields["route"] = target.name
		fields["forwarded_to"] = telemetry.TypeName(target.publisher)
	}
	return fields
}
