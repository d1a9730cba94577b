package router

import (
	"github.com/watermill-inbox/watermill-inbox/internal/backend"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
)

// routerHandle gives package jobs access to a router's settings. The alias keeps the embedded field unexported.
type routerHandle = backend.Handle[routerAPI]

// routerAPI is the result of [backend.Of] for a router.
type routerAPI struct{ router *Router }

// Config returns the router's configuration, with its defaults.
func (a routerAPI) Config() Config { return a.router.cfg }

// Consumer returns the consumer of a handler. explicit is the handler's SubscriberConfig.Consumer.
func (a routerAPI) Consumer(handler, explicit string) string {
	consumer, _ := rowformat.ResolveConsumer(a.router.cfg.naming(handler, explicit))
	return consumer
}
