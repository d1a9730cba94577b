package router

import "github.com/watermill-inbox/watermill-inbox/internal/logline"

// Lines that Router.Ready logs when its result changes.
var (
	logReady = logline.Info{
		Event:   "router_ready",
		Message: "Router is ready",
	}
	logNotReady = logline.Info{
		Event:   "router_not_ready",
		Message: "WARNING: the router is not ready",
		Detail:  "The readiness check fails until the cause is fixed.",
	}
	logNotReadyAtShutdown = logline.Info{
		Event:   "router_not_ready_at_shutdown",
		Message: "Router is not ready because of shutdown",
	}
)
