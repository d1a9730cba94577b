package router

import "github.com/watermill-inbox/watermill-inbox/internal/logline"

var logSharedOutbox = logline.Risk{
	Event:   "shared_outbox_unfiltered",
	Message: "WARNING: a shared outbox is forwarded unfiltered",
	Detail:  "NewService declares that another service uses these tables. This router also sends that service's outbox messages to Config.Publisher, which is correct only if both use the same broker.",
	Remedy:  "Limit the forwarder of each service to its own topics with Config.Forwarder.Topics.",
}

// Log lines about where a handler's messages are published. They are logged when it subscribes.
var (
	logPublisherUnused = logline.Risk{
		Event:   "handler_publisher_unused",
		Message: "WARNING: the handler's own publisher is not used",
		Detail:  "The messages that this handler returns are inserted into the outbox. This router forwards their topic to a different publisher than the one passed to AddHandler.",
		Remedy:  "To use the handler's publisher, add it and the publish topic to Config.Routes. Otherwise pass nil to AddHandler.",
	}
	logTopologyDiffers = logline.Risk{
		Event:   "watermill_amqp_topology_differs",
		Message: "WARNING: publisher and subscriber use different topologies",
		Detail:  "Either this topic's subscriber or its outbox publisher uses an exchange, but not both. RabbitMQ can drop the topic's outbox messages without an error.",
		Remedy:  "Add the topic to Config.Routes, with a publisher that has the subscriber's configuration. If this service never publishes to the topic, replace Config.Publisher with routes for the published topics, or add this event to Config.AcceptWarnings.",
	}
	logTopicNotForwarded = logline.Risk{
		Event:   "publish_topic_not_forwarded",
		Message: "WARNING: router does not forward the publish topic",
		Detail:  "The messages that this handler returns are inserted into the outbox, but none of this router's forwarders selects their topic.",
		Remedy:  "Check Config.Routes and Config.Forwarder.Topics, or run a forwarder for the topic in another process.",
	}
)
