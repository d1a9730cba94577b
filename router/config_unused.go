package router

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/ThreeDotsLabs/watermill"

	"github.com/watermill-inbox/watermill-inbox/internal/delivery/pipeline"
	"github.com/watermill-inbox/watermill-inbox/transport"
)

// This file rejects the fields of a SubscriberConfig that cannot apply to their handler. Two things are never rejected:
// a setting that the handler inherits from Config, which also concerns other handlers, and a value that states what
// is true anyway, such as Ordered: Off on an inbox subscriber.

// settingsNeedingInbox returns the fields that the subscriber sets, and that have no effect without an inbox.
// validateMode and validateRetry check the fields that have further requirements.
func (s handlerSpec) settingsNeedingInbox() (fields []string) {
	addIf := func(isSet bool, field string) {
		if isSet {
			fields = append(fields, field)
		}
	}

	addIf(s.cfg.MessageID != nil && !s.hasRequeuerID, "MessageID")
	addIf(s.cfg.IdempotencyKey != nil, "IdempotencyKey")
	addIf(s.cfg.Redelivered != nil, "Redelivered")
	addIf(s.cfg.Retry.MaxAttempts > 0, "Retry.MaxAttempts")
	addIf(s.cfg.Retry.CountBeforeStart, "Retry.CountBeforeStart")
	addIf(s.cfg.EnableAccepted == On, "EnableAccepted")

	return fields
}

// declinesInboxInProcess reports whether the application has turned the inbox off for a GoChannel. A test can run its
// service's settings that way, so those that need an inbox are only logged.
func (p *plan) declinesInboxInProcess(router Config) bool {
	return p.transport.InProcess && cmp.Or(p.spec.cfg.EnableInbox, router.EnableInbox) == Off
}

// validateWithoutInbox rejects the settings that need an inbox, if the handler has none.
func (p *plan) validateWithoutInbox(v *pipeline.Problems, router Config) {
	if p.hasInbox || p.declinesInboxInProcess(router) {
		return
	}

	for _, field := range p.spec.settingsNeedingInbox() {
		p.requireInbox(v, field)
	}
}

// requireInbox rejects a field of SubscriberConfig if the handler has no inbox.
func (p *plan) requireInbox(v *pipeline.Problems, field string) {
	v.AddIf(!p.hasInbox,
		"SubscriberConfig.%[1]s requires an inbox, but this handler has none; set Config.Inbox and EnableInbox, or remove %[1]s",
		field)
}

// rejectBrokerSettings rejects the settings that apply only to a broker's messages, for a handler that receives all its
// messages from the inbox.
func (p *plan) rejectBrokerSettings(v *pipeline.Problems) {
	cfg := p.spec.cfg
	stated := cfg.Transport

	subscriber := "an inbox subscriber"
	keyFix := "set the message's UUID and Envelope.IdempotencyKey where the message is accepted, such as in WebhookConfig.ID and Describe"
	orderFix := "set Envelope.OrderingKey where the message is accepted, such as in WebhookConfig.Describe"
	workers := "inboxstore.SubscriberConfig.Workers"
	if p.spec.throttledName != "" {
		subscriber = "a throttled handler"
		keyFix = "set them on the subscriber of throttle.Intake, or in the accepted envelope"
		orderFix = "set Envelope.OrderingKey in throttle.Intake or Accept"
		workers = "throttle.Config.Workers"
	}

	// The ID and the keys of a stored message are fixed when it is accepted.
	v.AddIf(cfg.MessageID != nil || cfg.IdempotencyKey != nil,
		"MessageID and IdempotencyKey have no effect on %s; %s", subscriber, keyFix)
	v.AddIf(cfg.OrderingKey != nil || cfg.Ordered == On,
		"OrderingKey and Ordered have no effect on %s; %s", subscriber, orderFix)
	v.AddIf(stated.Ordering > transport.Unordered,
		"Transport.Ordering has no effect on %s; %s", subscriber, orderFix)

	// An existing handler's Retry is copied to its throttled handler, so logUnusedSettings reports Aside there.
	v.AddIf(cfg.Retry.Aside == Off && p.spec.throttledName == "",
		"Retry.Aside cannot be off on %s, where a failed message blocks only its ordering key; %s", subscriber, orderFix)

	v.AddIf(cfg.Joiner != nil,
		"Joiner has no effect on %s, whose messages carry no transaction; remove Joiner", subscriber)
	v.AddIf(stated.InFlight != 0,
		"Transport.InFlight has no effect on %s; set %s instead", subscriber, workers)
	v.AddIf(stated.AckDeadline != 0,
		"Transport.AckDeadline has no effect on %s; set Config.Accepted.HandleTimeout instead", subscriber)
	v.AddIf(stated.Nack > transport.NackRequeues,
		"Transport.Nack has no effect on %s, which always redelivers a nacked message; remove Transport.Nack", subscriber)

	// Behind a wrapper that the router cannot inspect, Off has an effect: it prevents a second subscription to the inbox.
	v.AddIf(cfg.EnableAccepted == Off && p.transport.ReadsInbox,
		"EnableAccepted cannot be off on %s, which delivers only stored messages; remove SubscriberConfig.EnableAccepted, and pause the consumer to stop them",
		subscriber)
}

// validateSubscribed runs the checks that need to know whether a wrapper hides an inbox subscriber, which shows only
// during Subscribe.
func (h *handler) validateSubscribed() error {
	r := h.router
	p := &h.plan

	// Before the end of startup, other handlers have yet to subscribe, so validateInboxSubscribers runs this check.
	startupEnded := r.warningPolicy.StartupEnded()

	r.mu.Lock()
	defer r.mu.Unlock()

	// An inbox subscriber names the consumer of its messages itself.
	if p.hasInbox && p.consumer == "" && !h.hasInboxSubscriber() {
		return errors.New("the handler has no name, but the inbox needs one to deduplicate its messages; name the handler, or set SubscriberConfig.Consumer")
	}

	if startupEnded {
		return h.validateInboxSubscriber()
	}
	return nil
}

// validateInboxSubscribers fails the startup if a handler's settings cannot apply to its inbox subscriber. It runs once
// all handlers have subscribed.
func (r *Router) validateInboxSubscribers(ctx context.Context) {
	// After a failure or a cancellation, some handlers may be missing, and they could allow those settings.
	if r.isClosing() {
		return
	}

	var errs []error
	r.mu.Lock()
	for h := range r.handlers {
		if err := h.validateInboxSubscriber(); err != nil {
			errs = append(errs, err)
		}
	}
	r.mu.Unlock()

	if len(errs) > 0 {
		slices.SortFunc(errs, func(a, b error) int { return strings.Compare(a.Error(), b.Error()) })
		r.failStartup(ctx, errors.Join(errs...))
	}
}

// validateInboxSubscriber rejects the settings that cannot apply to the handler's inbox subscriber, if it has one.
// validateThrottled does that for a throttled handler. The caller holds h.router.mu.
func (h *handler) validateInboxSubscriber() error {
	p := &h.plan
	cfg := p.spec.cfg

	if !h.hasInboxSubscriber() || p.spec.throttledName != "" {
		return nil
	}

	v := pipeline.Problems{Prefix: fmt.Sprintf("router: handler %q: ", p.spec.name)}

	// After a broker's handler has changed its topic, a second handler finishes the old topic's retries from the inbox.
	// Those messages come from the broker, so that handler has the broker's settings, and needs the key functions.
	if !h.router.hasBrokerHandler(p) {
		p.rejectBrokerSettings(&v)
	}

	v.AddIf(p.transport.ReadsInbox && cfg.Consumer != "" && cfg.Consumer != p.name,
		"SubscriberConfig.Consumer is %q, but the inbox subscriber delivers the messages of %q; set inboxstore.SubscriberConfig.Consumer instead",
		cfg.Consumer, p.name)

	// The subscriber reports its queue, and inherits Lease, through the context of Subscribe.
	v.AddIf(cfg.Lease != 0 && len(h.inboxQueues) == 0,
		"SubscriberConfig.Lease does not reach the inbox subscriber; let its wrapper pass on the context of Subscribe, or set inboxstore.SubscriberConfig.Lease instead")

	return errors.Join(v.Errors...)
}

// hasBrokerHandler reports whether a handler deduplicates a broker's messages under the consumer of stored, the plan of
// an inbox subscriber's handler, and has each of its key functions. The caller holds r.mu.
func (r *Router) hasBrokerHandler(stored *plan) bool {
	matches := func(broker *plan) bool {
		own := stored.spec.cfg
		other := broker.spec.cfg

		lacksFunction := (own.MessageID != nil && other.MessageID == nil) ||
			(own.IdempotencyKey != nil && other.IdempotencyKey == nil) ||
			(own.OrderingKey != nil && other.OrderingKey == nil)
		return broker.hasInbox && broker.consumer == stored.name && !lacksFunction
	}

	for h := range r.handlers {
		if !h.hasInboxSubscriber() && matches(&h.plan) {
			return true
		}
	}

	// Watermill starts the handlers in random order.
	return slices.ContainsFunc(r.latePlans, func(late plan) bool { return !late.transport.ReadsInbox && matches(&late) })
}

// logUnusedSettings logs the settings that have no effect on the handler, but that correct programs share with it.
func (h *handler) logUnusedSettings() {
	p := &h.plan
	own := p.spec.cfg.Retry

	report := func(reason string, fields ...string) {
		logSettingsUnused.Log(h.logger, h.logFields().Add(watermill.LogFields{
			"settings": strings.Join(fields, ", "),
			"reason":   reason,
		}))
	}

	// Without an inbox, validateWithoutInbox has rejected these fields unless declinesInboxInProcess allows them.
	if fields := p.spec.settingsNeedingInbox(); len(fields) > 0 && !p.hasInbox {
		report("EnableInbox is off", fields...)
	}

	if p.retry.Tries == 1 && own.Interval != 0 {
		report("the handler has no immediate retries", "Retry.Interval")
	}
	if p.retry.Tries == 1 && own.MaxInterval != 0 {
		report("the handler has no immediate retries", "Retry.MaxInterval")
	}
	if p.spec.throttledName != "" && own.Aside == Off {
		report("a failed message of a throttled handler blocks only its ordering key", "Retry.Aside")
	}
}
