package router

import (
	"slices"

	"github.com/ThreeDotsLabs/watermill"

	"github.com/watermill-inbox/watermill-inbox/internal/observe/logline"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/registry"
)

// This file runs the check of package registry at each point at which a handler could begin to do harm. The problems
// become warnings, which fail the startup.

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
	process := r.describeProcess()
	for _, h := range slices.DeleteFunc(r.runningHandlers(), (*handler).isLate) {
		warnings = append(warnings, h.checkConsumer(snapshot, process)...)
	}
	return warnings
}

func (h *handler) checkConsumer(snapshot registry.Snapshot, process registry.Process) (warnings []consumerWarning) {
	for _, own := range h.describe() {
		for _, problem := range snapshot.Check(own, process) {
			warnings = append(warnings, h.router.newConsumerWarning(h.plan.spec, own, problem, h.startupLogger()))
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

// warnOfLateConsumer logs the problems of a handler that was added after the startup.
func (h *handler) warnOfLateConsumer() {
	r := h.router
	for _, warning := range h.checkConsumer(r.registry.snapshot, r.describeProcess()) {
		warning.log()
	}
}

// recordQueue implements [broker.Handshake.OnQueue].
//
// It rejects the queue of another consumer or program immediately, so that the subscriber takes none of its messages. Their return
// would count toward the queue's delivery limit in every failed startup.
func (s *subscription) recordQueue(queue registry.Queue) {
	spec := &s.request.spec
	if s.request.returned.Load() || slices.Contains(spec.reportedQueues, queue) {
		return
	}
	spec.reportedQueues = append(spec.reportedQueues, queue)

	// The name of a handler of the embedded router is found only after Subscribe.
	if !spec.addedThroughRouter {
		return
	}

	r := s.router
	predicted := r.predictPlan(*spec)
	own := r.describePlan(&predicted, predicted.consumer, []registry.Queue{queue})
	own.AtStart = !s.isLate()

	process := r.describeProcess()
	process.Own = append(process.Own, own)
	logger := spec.cfg.warningPolicy(s.warningPolicy).Attach(r.logger)

	// Other problems wait for the end of the startup, because a wrapper can hide the consumer of a later handler.
	for _, problem := range r.registry.snapshot.Check(own, process) {
		warning := r.newConsumerWarning(*spec, own, problem, logger)
		if own.IsCertain(problem) && warning.isRejected() {
			warning.log()
		}
	}
}
