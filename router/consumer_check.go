package router

import (
	"cmp"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/ThreeDotsLabs/watermill"

	"github.com/watermill-inbox/watermill-inbox/internal/observe/logline"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/registry"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
)

// This file turns the problems that package registry finds in consumer names into warnings, which fail the startup.

// consumerWarning is a problem with the consumer of one handler.
type consumerWarning struct {
	risk   logline.Risk
	logger watermill.LoggerAdapter // applies the handler's AcceptWarnings
	fields watermill.LogFields
}

func (w consumerWarning) isRejected() bool { return w.risk.Rejected(w.logger) }

func (w consumerWarning) log() { w.risk.Log(w.logger, w.fields) }

// checkConsumers compares the handlers of the startup that have subscribed with snapshot. It has no side effects.
func (r *Router) checkConsumers(snapshot registry.Snapshot) (warnings []consumerWarning) {
	handlers := slices.DeleteFunc(r.runningHandlers(), (*handler).isLate)

	all := r.unsubscribedHandlers()
	described := map[*handler][]registry.Handler{}
	for _, h := range handlers {
		described[h] = h.describeForRegistry()
		all = append(all, described[h]...)
	}

	for _, h := range handlers {
		for _, own := range described[h] {
			problems := snapshot.Check(own, all)
			if len(problems.Replaced) > 0 {
				warnings = append(warnings, h.renameWarning(problems.Replaced))
			}
			if len(problems.OtherPrograms) > 0 {
				warnings = append(warnings, h.sharedNameWarning(problems.OtherPrograms))
			}
		}
	}

	return warnings
}

// rejectConsumersEarly logs the rejected warnings about consumer names, for a handler that is about to run before all
// others have subscribed. Its first inbox row would make a renamed consumer look established.
func (r *Router) rejectConsumersEarly() {
	if r.warningPolicy.StartupEnded() {
		return
	}

	for _, warning := range r.checkConsumers(r.registry.snapshot) {
		if warning.isRejected() {
			warning.log()
		}
	}
}

// unsubscribedHandlers predicts the consumers of the handlers that have yet to subscribe, so that they do not look
// removed.
func (r *Router) unsubscribedHandlers() (handlers []registry.Handler) {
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

		spec.applyAllWrappers(spec.subscriber())
		explicit := cmp.Or(spec.throttledConsumer(), spec.cfg.Consumer)

		var h registry.Handler
		h.Consumer, h.FormerName = rowformat.ResolveConsumer(r.cfg.naming(name, explicit))
		handlers = append(handlers, h)
	}

	return handlers
}

// describeForRegistry returns what the check needs to know about each of the handler's consumers.
func (h *handler) describeForRegistry() (described []registry.Handler) {
	p := &h.plan
	cfg := &h.router.cfg

	// An inbox subscriber's messages have the consumer of their rows, whatever the handler's name.
	h.router.mu.Lock()
	isExplicit := p.spec.cfg.Consumer != "" || h.hasInboxSubscriber()
	h.router.mu.Unlock()

	for _, registration := range h.registrations() {
		own := registry.Handler{Registration: registration, IsExplicit: isExplicit, FormerName: p.formerName}
		if cfg.NewService {
			own.NewService = cfg.Service
		}
		described = append(described, own)
	}

	return described
}

func (h *handler) renameWarning(replaced []string) consumerWarning {
	remedy := fmt.Sprintf("If the handler or Config.Service was renamed, keep the old consumer with %s. If the handler is new, confirm that with %s.",
		consumerSetting(replaced[0]), consumerSetting(h.plan.name))

	fields := h.logFields().Add(watermill.LogFields{"former": strings.Join(replaced, ", "), "remedy": remedy})
	return consumerWarning{risk: logPossibleRename, logger: h.startupLogger(), fields: fields}
}

func (h *handler) sharedNameWarning(otherPrograms []string) consumerWarning {
	service := path.Base(h.router.registry.router.Program)
	if service == h.router.cfg.Service { // the other program has that name too
		service += "-2"
	}

	remedy := fmt.Sprintf("If the programs are different services, set router.Config{Service: %q, NewService: true}. If they run the same handler, confirm that with %s.",
		service, consumerSetting(h.plan.name))

	fields := h.logFields().Add(watermill.LogFields{"other_program": strings.Join(otherPrograms, ", "), "remedy": remedy})
	return consumerWarning{risk: logSharedConsumer, logger: h.startupLogger(), fields: fields}
}

// consumerSetting returns the line of Go that gives a handler the named consumer.
func consumerSetting(consumer string) string {
	return fmt.Sprintf("router.Configure(subscriber, router.SubscriberConfig{Consumer: %q})", consumer)
}
