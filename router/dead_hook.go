package router

import (
	"database/sql"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/pipeline"
	"github.com/watermill-inbox/watermill-inbox/middleware"
)

// DeadHook returns the handler's dead hook, or nil. See [delivery.DeadHookIn].
func (h *handler) DeadHook() delivery.DeadHook {
	if hook := h.plan.spec.cfg.OnDead; hook != nil {
		return delivery.DeadHook(hook)
	}
	return delivery.DeadHook(h.router.cfg.OnDead)
}

// SpareConnections implements [delivery.HookedHandler].
func (h *handler) SpareConnections() int { return h.router.cfg.SpareConnections }

// Isolation implements [delivery.HookedHandler].
func (h *handler) Isolation() sql.IsolationLevel { return h.plan.isolation }

// attemptsConfig returns the settings of the handler's Attempts middleware.
func (h *handler) attemptsConfig() middleware.AttemptsConfig {
	cfg := middleware.AttemptsConfig{InboxConfig: h.inboxConfig(), Retry: h.retryPolicy, OnDead: middleware.DeadHook(h.DeadHook())}
	if cfg.OnDead != nil && h.plan.onBackoff == failBroker && h.plan.receivesStored {
		// The broker would discard a nacked message. Its policy has no backoff, so Crowded applies
		// only after a failure of the hook, and moves the message to the retry queue.
		cfg.Retry = func(msg *message.Message) middleware.RetryPolicy {
			policy := h.retryPolicy(msg)
			policy.Crowded = alwaysCrowded
			return policy
		}
	}
	return cfg
}

// warnOfSkippedDeadHook logs a warning if the handler's failed messages can bypass its dead hook.
func (h *handler) warnOfSkippedDeadHook() {
	var reason, remedy string
	switch p := &h.plan; {
	case h.DeadHook() == nil:
		return
	case !p.inbox:
		reason, remedy = "the handler has no inbox", "Set Config.Inbox and enable the inbox for this handler."
	case h.router.store.acceptor == nil:
		reason, remedy = "the inbox store is not recognized as a store of package inboxstore", pipeline.UnwrapRemedy+"."
	case p.onFailure == failTopic:
		reason, remedy = "failed messages go to the dead-letter topic", "Remove Config.DeadLetter, or compensate in a handler of the dead-letter topic."
	case p.onFailure == failBroker:
		reason, remedy = "the broker dead-letters failed messages", "Set Retry.Pauses, so that the router retries failed messages and marks them as dead."
	default:
		return
	}
	logDeadHookSkipped.Log(h.startupLogger(), h.fields().Add(watermill.LogFields{"reason": reason, "remedy": remedy}))
}
