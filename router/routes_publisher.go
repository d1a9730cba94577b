package router

import (
	"slices"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/internal/introspect"
	"github.com/watermill-inbox/watermill-inbox/internal/telemetry"
	"github.com/watermill-inbox/watermill-inbox/internal/unwrap"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// outboxPublisher is the type of the publishers that insert messages into an outbox.
var outboxPublisher = introspect.TypeOf(new(outboxstore.Store).Publisher())

// expectsOtherPublisher reports whether the handler was given a broker publisher that its messages
// never reach. target is the publisher to which this router forwards them, or nil.
func (s handlerSpec) expectsOtherPublisher(target message.Publisher) bool {
	own := unwrap.Layers(s.publisher)
	if len(own) == 0 {
		return false
	}
	if s.wrapped { // otherwise the outer layers may come from AddPublisherDecorators
		own = own[:min(leadingDelays(own)+1, len(own))]
	}
	return !slices.ContainsFunc(own, func(p message.Publisher) bool {
		return introspect.TypeOf(p) == outboxPublisher || slices.ContainsFunc(unwrap.Layers(target), func(t message.Publisher) bool {
			return introspect.Identical(p, t)
		})
	})
}

// unusedPublisherFields returns the fields of [logPublisherUnused].
func unusedPublisherFields(spec handlerSpec, target route) watermill.LogFields {
	fields := watermill.LogFields{"publish_topic": spec.publishTopic}
	if target.publisher == nil {
		fields["detail"] = "The messages that this handler returns are inserted into the outbox instead of being sent to the publisher that was passed to AddHandler. This router does not forward their topic."
		fields["remedy"] = "To use that publisher, set it as Config.Publisher or add it to Config.Routes. If another process forwards the topic, pass nil to AddHandler."
	} else {
		fields["route"], fields["forwarded_to"] = target.name, telemetry.TypeName(target.publisher)
	}
	return fields
}
