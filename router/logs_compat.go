package router

import "github.com/watermill-inbox/watermill-inbox/internal/logline"

// Log lines about code that behaves differently than on Watermill's router. Warnings are logged once per handler.
var (
	logErrorSwallowed = logline.Risk{
		Event:   "handler_error_swallowed",
		Message: "WARNING: a middleware swallowed a handler's error",
		Detail:  "A middleware such as IgnoreErrors acks the message, although the handler's transaction was rolled back and its messages were discarded.",
		Remedy:  "To commit them, wrap the handler function with the middleware instead of adding it to the router. To store the message as dead, remove the middleware and return middleware.Permanent(err).",
	}
	logOutputChanged = logline.Risk{
		Event:   "middleware_changes_output",
		Message: "WARNING: a middleware changes committed messages",
		Detail:  "The handler's returned messages were committed to the outbox before the middleware changed or removed them. They are published as the handler returned them.",
		Remedy:  "Wrap the handler function with the middleware instead of adding it to the router.",
	}
	logOutputWithheld = logline.Error{
		Event:   "middleware_output_withheld",
		Message: "A middleware's messages are withheld",
		Detail:  "They may replace the handler's committed messages, so the outbox schedules them in 100 years.",
		Remedy:  "Find their rows by ID. Cancel each replacement, and retry each added message. Then wrap the handler function with the middleware.",
	}
	logRepublished = logline.Risk{
		Event:   "message_republished",
		Message: "WARNING: a handler republishes a message's ID",
		Detail:  "The handler returns a message with the incoming ID to the topic that it subscribes to. The inbox skips that message as a duplicate.",
		Remedy:  "Give the message a new ID, or return an error to retry it. If the topic is on another broker, add this event to Config.AcceptWarnings.",
	}
	logDecoratorUnused = logline.Risk{
		Event:   "publisher_decorator_unused",
		Message: "WARNING: a publisher decorator misses returned messages",
		Detail:  "The messages that this handler returns are inserted into the outbox, so they do not pass a decorator from AddPublisherDecorators or AddPrometheusRouterMetrics.",
		Remedy:  "Wrap Config.Publisher or the route's publisher with the decorator. For Watermill's metrics, use the builder's DecoratePublisher.",
	}
	logOvertaken = logline.Info{
		Event:   "failed_message_overtaken",
		Message: "Later messages can overtake a failed message",
		Detail:  "A message that fails its immediate retries waits in the inbox, and the subscriber continues with the next message.",
		Remedy:  "If their order matters, set SubscriberConfig.Ordered to router.On.",
	}
	logOutputUnordered = logline.Info{
		Event:   "output_unordered",
		Message: "Returned messages can be published out of order",
		Remedy:  "If their order matters, call outboxstore.SetOrderingKey.",
	}
)
