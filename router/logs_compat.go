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
	logOutputMissed = logline.Risk{
		Event:   "middleware_misses_output",
		Message: "WARNING: middlewares do not receive returned messages",
		Detail:  "The outbox stores the messages that this handler returns, so the listed middlewares cannot read, change or remove them.",
		Remedy:  "If a middleware uses the returned messages, wrap the handler function with it instead of calling AddMiddleware. If none does, add this event to Config.AcceptWarnings.",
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
