package router

import (
	"cmp"
	"fmt"

	"github.com/watermill-inbox/watermill-inbox/internal/delivery/pipeline"
	"github.com/watermill-inbox/watermill-inbox/router/internal/throttled"
)

// A throttled handler receives its messages from a subscriber of package throttle, which limits their rate and
// concurrency. The subscriber counts one start per delivery, so this file keeps the router from running the handler
// in any other way.

// registerThrottled is called by a subscriber of package throttle while it subscribes. It marks the
// handler as throttled, and sets the defaults of such a handler. It implements [throttled.Register].
//
// The subscriber finds this method in the context of Subscribe, and the messages' contexts inherit it. A handler that
// subscribes to another throttled subscriber with its message's context therefore calls it too. That call must not
// change this subscription, so registerThrottled returns false once the router's Subscribe call has returned.
func (s *subscription) registerThrottled(consumer string) (throttled.Router, bool) {
	if s.request.returned.Load() {
		return throttled.Router{}, false
	}

	spec := &s.request.spec
	spec.throttledName = consumer
	spec.cfg.Consumer = cmp.Or(spec.cfg.Consumer, consumer)
	spec.cfg.Retry.Tries = cmp.Or(spec.cfg.Retry.Tries, 1) // immediate retries would exceed the rate

	// The subscriber gets the router's settings for stored messages. Their logger applies the router's and this
	// handler's AcceptWarnings to the subscriber's warnings.
	cfg := &s.router.cfg
	accepted := cfg.Accepted
	accepted.Logger = spec.cfg.warningPolicy(s.router.warningPolicy).Attach(accepted.Logger)

	return throttled.Router{Work: cfg.UnitOfWork, Accepted: accepted, DeliveryAllowed: s.deliveryAllowed}, true
}

// validateThrottled rejects the settings that would break a throttled consumer's limits, or have no effect on it.
func (p *plan) validateThrottled(v *pipeline.Problems) {
	spec := p.spec
	cfg := p.spec.cfg

	if spec.throttledName == "" {
		return
	}

	v.AddIf(!p.hasInbox,
		"a throttled handler requires an inbox; set Config.Inbox, and do not turn EnableInbox off")
	v.AddIf(cfg.Consumer != spec.throttledName,
		"SubscriberConfig.Consumer is %q, but throttle.Config.Consumer is %q; remove SubscriberConfig.Consumer",
		cfg.Consumer, spec.throttledName)

	// These settings would start the handler more often than the throttle allows.
	v.AddIf(p.retry.Tries > 1,
		"Retry.Tries is %d, but immediate retries would exceed the throttle's rate; remove Retry.Tries, and use Retry.Pauses",
		p.retry.Tries)
	v.AddIf(cfg.Batch > 1 || spec.batch != nil,
		"a throttled handler cannot use Batch or be a batch handler, because rerunning a failed batch would exceed the rate; handle single messages")
	v.AddIf(spec.inFlight.parallel > 0,
		"a throttled handler cannot use Parallel; set throttle.Config.Workers instead")

	v.AddIf(cfg.Lease != 0,
		"SubscriberConfig.Lease has no effect on a throttled handler; set Config.Accepted.Lease instead")
	p.rejectBrokerSettings(v)
}

// rejectSharedThrottledConsumer fails if p and other, the plan of a running handler, have the same consumer, and either
// is throttled. The second handler would ignore the limits.
func (p *plan) rejectSharedThrottledConsumer(other *plan) error {
	if consumer := cmp.Or(p.spec.throttledName, other.spec.throttledName); consumer != "" && p.name == other.name {
		return fmt.Errorf("router: the handlers %q and %q both use the throttled consumer %q, which can have only one handler; use different names for an intake and its target, and one handler for all messages that share a limit",
			other.spec.name, p.spec.name, consumer)
	}
	return nil
}
