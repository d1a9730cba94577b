package router

import (
	"cmp"
	"runtime"
	"slices"
	"sync"
	"weak"

	"github.com/watermill-inbox/watermill-inbox/internal/backend"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/registry"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
)

// This file describes the handlers of this process to package registry, which checks their consumers and queues.

// processRouters holds a weak.Pointer to each Router that is not closed. It is global, because a program can have a
// router per module, and those can share the tables or a queue. The pointers are weak, because a router that only sends
// jobs is never closed.
//
// A router must not use the channels of another, which can belong to a different synctest bubble.
var processRouters sync.Map

func addToProcess(r *Router) {
	pointer := weak.Make(r)
	processRouters.Store(pointer, nil)
	runtime.AddCleanup(r, func(pointer weak.Pointer[Router]) { processRouters.Delete(pointer) }, pointer)
}

func removeFromProcess(r *Router) { processRouters.Delete(weak.Make(r)) }

// jobSpec is what package jobs tells the router about its handler.
type jobSpec struct {
	payload *registry.Job
	// consumer is jobs.Config.Consumer. SubscriberConfig.Consumer does not show it, because a limit sets that too.
	consumer string
}

// describeProcess returns the handlers of r and of the other routers that are not closed.
func (r *Router) describeProcess() registry.Process {
	process := registry.Process{Own: r.describeHandlers()}

	for key := range processRouters.Range {
		other := key.(weak.Pointer[Router]).Value()
		if other == nil || other == r {
			continue
		}

		// The units of work of one pool share its gate.
		if backend.Of(other.cfg.UnitOfWork).Gate() == backend.Of(r.cfg.UnitOfWork).Gate() {
			process.Beside = append(process.Beside, other.describeHandlers()...)
		} else {
			process.Elsewhere = append(process.Elsewhere, other.describeRunning()...)
		}
	}

	return process
}

// describeHandlers returns the router's running handlers, and those that have yet to subscribe.
func (r *Router) describeHandlers() []registry.Handler {
	// In this order, a handler that subscribes meanwhile is in at least one of the lists.
	handlers := r.unsubscribedHandlers()
	return append(handlers, r.describeRunning()...)
}

func (r *Router) describeRunning() (handlers []registry.Handler) {
	for _, h := range r.runningHandlers() {
		handlers = append(handlers, h.describe()...)
	}
	return handlers
}

// unsubscribedHandlers predicts the consumers of the handlers that have yet to subscribe, so that they do not look
// removed.
func (r *Router) unsubscribedHandlers() (handlers []registry.Handler) {
	if r.warningPolicy.StartupEnded() {
		return nil
	}

	r.mu.Lock()
	specs := map[string]handlerSpec{}
	for _, name := range r.startupHandlerNames { // the router has no spec of a handler of the embedded router
		specs[name] = handlerSpec{name: name}
	}
	for _, spec := range r.registeredSpecs {
		specs[spec.name] = spec
	}
	r.mu.Unlock()

	for name, spec := range specs {
		if _, subscribed := r.checkedHandlers.Load(name); subscribed {
			continue
		}

		// A router that has not been run may exist only to send the job.
		if spec.job != nil && !r.runOrCloseCalled.Load() {
			continue
		}

		spec.applyAllWrappers(spec.subscriber())
		explicit := cmp.Or(spec.throttledConsumer(), spec.cfg.Consumer)

		var h registry.Handler
		h.Consumer, h.OtherServiceForm = rowformat.ResolveConsumer(r.cfg.naming(name, explicit))
		handlers = append(handlers, h)
	}

	return handlers
}

// describe returns a description for each consumer whose messages the handler processes.
func (h *handler) describe() (described []registry.Handler) {
	r := h.router
	consumers := []string{h.plan.name}

	// A wrapper can merge the inbox subscribers of several consumers.
	r.mu.Lock()
	readsInbox := h.hasInboxSubscriber()
	for _, queue := range h.inboxQueues {
		if !slices.Contains(consumers, queue.consumer) {
			consumers = append(consumers, queue.consumer)
		}
	}
	r.mu.Unlock()

	for _, consumer := range consumers {
		d := r.describePlan(&h.plan, consumer, h.queues)
		d.AtStart = !h.isLate()
		d.HasInbox = h.hasConsumer()
		d.ReadsInbox = readsInbox && h.plan.spec.job == nil
		described = append(described, d)
	}

	return described
}

// describePlan returns the part of a handler's description that its settings determine.
func (r *Router) describePlan(p *plan, consumer string, queues []registry.Queue) registry.Handler {
	explicit := p.spec.cfg.Consumer
	var payload *registry.Job
	if job := p.spec.job; job != nil {
		explicit = job.consumer
		payload = job.payload
	}

	h := registry.Handler{HasInbox: p.hasInbox, NewService: r.cfg.NewService}
	_, h.OtherServiceForm = rowformat.ResolveConsumer(r.cfg.naming(p.spec.name, explicit))

	defaultConsumer, _ := r.cfg.defaultConsumer(p.spec.name)
	h.Registration = r.registry.router.Registration(consumer, p.spec.topic, r.cfg.Retention.Processed)
	h.Details = registry.NewDetails(defaultConsumer, explicit != "", queues, payload)

	return h
}

// queuesOf returns the queues that a handler's subscriber has reported, or that its settings show.
func (r *Router) queuesOf(p *plan) []registry.Queue {
	if p.transport.QueueOf == nil {
		return p.spec.reportedQueues
	}

	queue := p.transport.QueueOf(p.spec.topic)
	if queue == (registry.Queue{}) {
		return p.spec.reportedQueues
	}

	// Only the pool shows that watermill-sql's tables are in the database that all of the inbox's programs share.
	if pool := backend.Of(r.cfg.UnitOfWork).StandardPool(); pool != nil && queue.Client == any(pool) {
		queue.Broker = registry.InboxDatabase
	}

	return append(slices.Clip(p.spec.reportedQueues), queue)
}
