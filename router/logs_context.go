package router

import "github.com/watermill-inbox/watermill-inbox/internal/observe/logline"

var logContextValues = logline.Info{
	Event:   "subscriber_context_values",
	Message: "WARNING: a failed message stays with its subscriber",
	Detail:  "The subscriber or its wrapper adds context values that a retry from the inbox would lack, so a failed message stays unacknowledged during its backoff. If such messages fill the subscriber's prefetch limit, the handler stops until a backoff ends.",
	Remedy:  "Set those values in a subscriber decorator or a middleware instead. If a retry does not need them, turn on Retry.Aside.",
}
