package router

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/internal/broker"
	"github.com/watermill-inbox/watermill-inbox/internal/introspect/unwrap"
	"github.com/watermill-inbox/watermill-inbox/internal/observe/logline"
)

// This file keeps a router whose startup fails from handling or losing a message. Most checks run while the handlers
// subscribe, one after the other, so the earlier handlers must wait for the later ones.

// predictPlan returns the plan of a handler that has not finished subscribing.
func (r *Router) predictPlan(spec handlerSpec) plan {
	if !spec.addedThroughRouter {
		// resolve allows stored messages only for a handler with a name. identifyEmbeddedHandler finds the real name
		// later, so any name will do for the prediction.
		spec.name = "unidentified"
	}
	return resolve(r.cfg, spec, spec.subscriberTraits())
}

// applyAllWrappers is like applyWrappers, but also looks inside the application's wrappers, as far as they can be read.
// Those can hide a subscriber that has AcceptWarnings or turns the inbox off.
func (s *handlerSpec) applyAllWrappers(subscriber message.Subscriber) {
	for _, layer := range unwrap.Layers(subscriber) {
		if wrapper, ok := layer.(*configuredSubscriber); ok {
			wrapper.apply(s)
		}
	}
}

// predictOwnPlan returns the plan of the subscription's handler before Subscribe.
func (s *subscription) predictOwnPlan() plan {
	// If s.subscriber is not the router's wrapper, it is still inside Watermill's subscriber decorator; see
	// bypassWatermillDecorator. inner becomes nil if that decorator cannot be read.
	inner := s.subscriber
	if !isConfigured(inner) {
		inner, _ = broker.UnwrapTransformDecorator(inner)
	}

	// The router's wrappers normally report their settings during Subscribe. Read them from the wrappers instead, into
	// a copy, because Subscribe may still follow.
	spec := s.request.spec
	spec.applyAllWrappers(inner)
	return s.router.predictPlan(spec)
}

// expectsInbox implements [broker.Handshake.HasInbox].
func (s *subscription) expectsInbox() bool {
	return !s.request.returned.Load() && s.router.predictPlan(s.request.spec).hasInbox
}

// logPredictedRejections logs the rejected warnings of the registered handlers that have not been set up, which fails
// the startup. The checks normally wait for Subscribe, because an application's wrapper can hide settings until then.
func (r *Router) logPredictedRejections() {
	r.mu.Lock()
	specs := slices.Clone(r.registeredSpecs)
	r.mu.Unlock()

	for _, spec := range specs {
		if _, checked := r.checkedHandlers.Load(spec.name); checked {
			continue
		}

		spec.applyAllWrappers(spec.subscriber())
		predicted := r.predictPlan(spec)
		logger := spec.cfg.warningPolicy(r.warningPolicy).Attach(r.logger)
		for _, n := range predicted.notices(r.cfg, r.store) {
			if warning, ok := n.line.(logline.Warning); ok && warning.Rejected(logger) {
				warning.Log(logger, n.fields)
			}
		}
		r.warnOfOutputMiddlewares(&predicted, logger)
		r.warnOfDeduplicator(&predicted, logger)
	}
}

// openEmptyIfStartupWillFail keeps the router from subscribing if the startup will fail, and a
// subscription could lose messages. For example, a NATS subscriber without ManualAck acks the messages that it holds at
// shutdown.
//
// If it returns true, it has replaced [subscription.open]: it has set s.in to a channel that delivers nothing, stored
// the handler's settings in s.request, and marked that request as done. Otherwise it changes nothing.
func (s *subscription) openEmptyIfStartupWillFail(predicted *plan) bool {
	warnings := predicted.subscriberWarnings()

	mayLoseMessages := len(warnings) > 0 || predicted.transport.CannotRequeue()
	if !mayLoseMessages {
		return false
	}

	logger := predicted.spec.cfg.warningPolicy(s.warningPolicy).Attach(s.router.logger)
	rejected := slices.ContainsFunc(warnings, func(w logline.Warning) bool { return w.Rejected(logger) })

	// The startup fails for a warning about this subscriber, or for any warning that was rejected earlier.
	willFail := rejected || s.warningPolicy.WillFailStartup()
	if !willFail {
		return false
	}

	none := make(chan *message.Message)
	context.AfterFunc(s.ctx, func() { close(none) })
	s.in = none
	s.request.spec = predicted.spec
	s.request.returned.Store(true)

	return true
}

// awaitChecks delays a handler until all handlers have passed their checks.
//
// The wait is limited, because an unacked message can block a later Subscribe call, as on a GoChannel.
// The handler then starts, unless a check has failed or is predicted to fail.
func (s *subscription) awaitChecks() {
	r := s.router

	const step = 2 * time.Second
	for waited := step; ; waited += step {
		ctx, cancel := context.WithTimeout(s.ctx, step)
		r.awaitStartup(ctx)
		timedOut := errors.Is(ctx.Err(), context.DeadlineExceeded)
		cancel()

		if !timedOut {
			return
		}

		// A GoChannel (InProcess) is known to block in that way, so its handler waits longer only for a slow broker.
		mayBlockStartup := s.plan.transport.InProcess && !r.brokerIsSubscribing.Load()
		if mayBlockStartup || waited >= startupQueryTimeout {
			break
		}
	}

	// The handler is about to start. If a warning is rejected, finishStartup fails the startup first. If StartupEnded is
	// true, another goroutine has begun finishStartup, and this call waits for its result.
	r.logPredictedRejections()
	r.rejectConsumersEarly()
	if r.warningPolicy.WillFailStartup() || r.warningPolicy.StartupEnded() {
		r.finishStartup()
	}
}
