package router

import (
	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/internal/backend"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/registry"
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

// AsJob marks subscriber as that of a job, so that the router checks the job's name. consumer is jobs.Config.Consumer.
func (routerAPI) AsJob(subscriber message.Subscriber, payload *registry.Job, consumer string) message.Subscriber {
	job := &jobSpec{payload: payload, consumer: consumer}
	return withSettings(subscriber, func(s *handlerSpec) { s.job = job })
}
