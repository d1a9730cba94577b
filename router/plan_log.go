package router

import (
	"cmp"
	"fmt"

	"github.com/ThreeDotsLabs/watermill"

	"github.com/watermill-inbox/watermill-inbox/internal/pipeline"
	"github.com/watermill-inbox/watermill-inbox/internal/transport"
	"github.com/watermill-inbox/watermill-inbox/middleware"
)

// logFields returns the fields of the plan's log line.
func (p *plan) logFields() watermill.LogFields {
	policy, attempts, concurrency := p.brokerPolicy, "unlimited", "unknown"
	if p.transport.Inbox {
		policy = p.storedPolicy
	}
	if n := policy.MaxAttempts; p.onFailure == failBroker {
		attempts = "set by the broker"
	} else if p.inbox && n == 0 && len(policy.Pauses) > 0 {
		attempts = fmt.Sprint(len(policy.Pauses) + 1)
	} else if p.inbox && n >= 0 {
		attempts = fmt.Sprint(cmp.Or(n, middleware.DefaultAttempts))
	}
	if p.transport.InFlight > 0 {
		concurrency = fmt.Sprint(p.transport.InFlight)
	}
	fields := watermill.LogFields{
		"handler": p.spec.name, "consumer": p.consumer, "topic": p.spec.topic, "subscriber": p.transport.Name,
		"mode": string(p.mode), "concurrency": concurrency, "stored_messages": p.receivesStored || p.transport.Inbox,
		"inbox": p.inbox, "inbox_reason": p.reasons.inbox, "outbox": p.outbox, "outbox_reason": p.reasons.outbox,
		"ordering": string(p.ordering), "ordering_reason": p.reasons.ordering, "ordering_key": p.spec.cfg.OrderingKey != nil,
		"on_failure": string(p.onFailure), "on_failure_reason": p.reasons.onFailure,
		"tries": cmp.Or(p.retry.Tries, pipeline.DefaultTries), "max_attempts": attempts, "backoff": "none",
	}
	if len(policy.Pauses) > 0 {
		fields["backoff"], fields["backoff_reason"] = fmt.Sprint(policy.Pauses), p.reasons.backoff
	}
	return fields
}

const (
	warnOrdering = "WARNING: failed messages lose their order, and the router cannot tell whether this subscriber has one. " +
		"Set SubscriberConfig.Ordered with router.Configure: On keeps the order, like Retry.Aside Off, and Off accepts the loss"

	// maxSubscriptions is the highest concurrency that a warning recommends. With watermill-amqp,
	// each subscription uses one of the connection's 2,047 channels.
	maxSubscriptions = 2000
)

// notice is a startup log line about a handler.
type notice struct {
	text   string
	fields watermill.LogFields
}

// notices returns the startup log lines about guarantees that the handler lacks and settings that
// have no effect.
func (p *plan) notices(cfg Config, store storeFeatures) (all []notice) {
	add := func(applies bool, text string, fields watermill.LogFields) {
		if applies {
			all = append(all, notice{text, fields.Add(watermill.LogFields{"consumer": p.consumer, "topic": p.spec.topic})})
		}
	}
	spec, inboxOff := p.spec, cfg.Inbox != nil && !p.inbox
	add(inboxOff && p.transport.InProcess,
		"The inbox is off for this handler: auto takes GoChannel for a transport that loses its messages with the process. Set EnableInbox to on to use it", nil)
	add(inboxOff && !p.transport.InProcess,
		"WARNING: the inbox is off for a transport that can redeliver: its messages may be handled twice. Set it to auto, or make the handler idempotent",
		watermill.LogFields{"setting": p.reasons.inbox})
	add(p.inbox && p.formerName != "" && store.names == nil,
		"WARNING: the inbox store cannot look up former consumer names, so messages handled before Config.Service was set can be handled again. "+
			pipeline.UnwrapRemedy+". A new service sets Config.NewService", nil)

	acceptedOff := cmp.Or(spec.cfg.EnableAccepted, cfg.EnableAccepted) == Off
	add(p.inbox && store.acceptor == nil && !acceptedOff && !p.transport.Inbox,
		"WARNING: the inbox store cannot deliver stored messages, so failed messages are retried without backoff and replays are not delivered. "+pipeline.UnwrapRemedy, nil)
	add(p.onFailure == failNack && p.inbox && acceptedOff && len(p.retry.Pauses) > 0,
		"WARNING: Retry.Pauses has no effect while EnableAccepted is off. Turn it on, or remove Retry.Pauses", nil)
	add(p.onFailure == failStore && store.noRetryQueue,
		"WARNING: the dialect cannot store failed messages, so they can be retried without backoff. Add retry.sql to the dialect", nil)
	add(p.onFailure == failNack && p.backsOff() && p.retry.Pauses == nil && p.retry.MaxAttempts != 0 && p.retry.MaxAttempts != 1,
		"WARNING: Retry.MaxAttempts without Retry.Pauses turns delayed retries off. Set Retry.Pauses to a backoff schedule, "+
			"or to an empty slice to keep immediate retries", watermill.LogFields{"max_attempts": p.retry.MaxAttempts})

	add(p.onFailure == failStore && p.doubtsOrdering(), warnOrdering, nil)
	add(p.onFailure == failHoldUntilConcurrent && p.transport.InFlight == 1 && spec.cfg.OrderingKey == nil,
		"WARNING: a failed message blocks this queue during its backoff, because the subscriber's wrapper may add an order. "+
			"Set SubscriberConfig.Ordered with router.Configure: Off lets other messages pass, and On keeps the order", nil)
	add(spec.cfg.Ordered == On && p.transport.Concurrent && p.transport.Ordering != transport.Ordered,
		"WARNING: SubscriberConfig.Ordered is on, but the subscriber delivers several messages at a time. Remove router.Parallel, and set InFlight to 1 if it has that setting", nil)
	add(p.transport.WrapsDeadLetters && p.backsOff() && !p.overridesBroker(),
		"WARNING: a wrapper hides the subscriber's dead-letter settings, so failed messages are retried with backoff instead. "+
			"Set Retry.Pauses to keep that, or add the wrapper with AddSubscriberDecorators", nil)
	for _, text := range p.transport.Warnings {
		add(true, text, nil)
	}

	add(spec.cfg.Batch > 1 && !p.inbox, "WARNING: Batch does nothing without the inbox; set EnableInbox to on, or Batch to 1", nil)
	add(p.transport.InFlight > 0 && p.transport.InFlight < p.batchSize,
		"WARNING: fewer messages are in flight than are to share a transaction, so few of them do", p.inFlightAdvice())
	add(p.inbox && !p.outbox && spec.publishTopic != "" && !spec.hasPublisher && !cfg.AcceptOutputLoss,
		"WARNING: this handler has a publish topic, but no outbox is in force for it: each message for which it returns others will fail. Set Config.Outbox", nil)
	add(p.outbox && cfg.Publisher == nil && (spec.hasPublisher || !spec.wrapped && spec.publishTopic != ""),
		"WARNING: this handler's messages are staged in the outbox, but this router has no Publisher to forward them. Set Config.Publisher, or run a forwarder elsewhere", nil)
	return all
}

// doubtsOrdering reports whether storing a failed message might break the subscriber's order, and
// the application has set neither Ordered nor Retry.Aside.
func (p *plan) doubtsOrdering() bool {
	return p.transport.MayOrder && !p.transport.Inbox && p.retry.Aside == Auto && p.spec.cfg.Ordered == Auto
}

func (p *plan) inFlightAdvice() watermill.LogFields {
	enough, setting := 4*p.batchSize, "SubscriberConfig.Batch"
	if p.mode == execBatch {
		enough, setting = 2*p.batchSize, "BatchConfig.MaxMessages"
	}
	remedy := fmt.Sprintf("let more be in flight, by router.Parallel(subscriber, %d), unless their order counts", min(enough, maxSubscriptions))
	if p.transport.Serial {
		remedy = "set it to 1: the subscriptions of watermill-sql wait for one another"
	} else if p.transport.WrapsInFlight {
		remedy = fmt.Sprintf("set InFlight of the wrapped subscriber to %d, unless ordering matters", min(enough, maxSubscriptions))
	}
	return watermill.LogFields{"setting": setting, "messages": p.batchSize, "in_flight": p.transport.InFlight, "remedy": remedy}
}

// couldShare reports whether SubscriberConfig.Batch is unset and would raise the handler's
// throughput.
func (p *plan) couldShare() bool {
	return p.spec.cfg.Batch == 0 && p.mode == execTransactional && p.inbox && p.spec.cfg.Joiner == nil && !p.retry.CountBeforeStart && p.transport.Concurrent
}
