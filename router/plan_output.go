package router

import (
	"github.com/ThreeDotsLabs/watermill"

	"github.com/watermill-inbox/watermill-inbox/internal/broker"
	"github.com/watermill-inbox/watermill-inbox/internal/introspect"
)

// This file checks at startup that the messages which a handler returns can reach their broker.

// addOutputNotices reports published messages that may not arrive where the application expects them.
func (p *plan) addOutputNotices(add addNotice, cfg Config) {
	spec := p.spec
	hasTopic := spec.publishTopic != ""

	// The handler has a topic to publish to, but no outbox. With an inbox, its returned messages are rejected unless
	// AcceptOutputLoss is set, because a redelivery is skipped and could not publish them again. If they are not
	// rejected, they need the handler's publisher.
	if hasTopic && !p.hasOutbox {
		rejectsOutput := p.hasInbox && !cfg.AcceptOutputLoss

		switch {
		case rejectsOutput && !spec.hasPublisher:
			add(logTopicWithoutOutbox, nil)
		case !rejectsOutput && spec.lacksPublisher():
			add(logTopicWithoutOutbox, p.unpublishableFields())
		}
	}

	// The router may also publish to the topic to which the handler subscribes. If that route's AMQP publisher and
	// the subscriber use different topologies, RabbitMQ can drop those messages without an error.
	routes := cfg.routes()
	differs, err := broker.TopologyDiffers(routeOf(routes, spec.topic).publisher, spec.subscriberLayers...)
	if differs {
		add(logTopologyDiffers, nil)
	}
	if err != nil {
		add(broker.UnreadableWarning(err, "The publisher and the subscriber may use different topologies."), nil)
	}

	if !p.hasOutbox {
		return
	}

	// For a handler of the embedded router, only the topic shows that it publishes.
	expectsPublishing := spec.hasPublisher || (!spec.addedThroughRouter && hasTopic)
	if len(routes) == 0 && expectsPublishing {
		add(logNoForwarder, nil)
	}

	if hasTopic {
		target := routeOf(routes, spec.publishTopic)
		if len(routes) > 0 && target.publisher == nil {
			add(logTopicNotForwarded, watermill.LogFields{"publish_topic": spec.publishTopic})
		}

		spec.addPublisherNotice(add, target)
	}
}

// lacksPublisher reports whether the handler is known to have a nil publisher.
func (s handlerSpec) lacksPublisher() bool {
	publisherKnown := len(s.subscriberLayers) > 0 // false if Watermill hides the handler from the router
	return publisherKnown && introspect.IsNil(s.publisher)
}

// unpublishableFields returns the fields of logTopicWithoutOutbox for a handler without a publisher.
func (p *plan) unpublishableFields() watermill.LogFields {
	effect := "its returned messages cannot be published, and a failed delivery can repeat its writes."
	if p.hasInbox {
		effect = "its returned messages are lost."
	}

	return watermill.LogFields{
		"detail":        "The handler has no publisher either, so " + effect,
		"outbox_reason": p.reasons.outbox,
		"remedy":        "Set Config.Outbox and do not turn EnableOutbox off, or pass a publisher to AddHandler. If the handler returns no messages, use AddConsumerHandler. Accept this event only if a middleware or decorator consumes the messages.",
	}
}
