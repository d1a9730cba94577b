package router

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/ThreeDotsLabs/watermill"

	"github.com/watermill-inbox/watermill-inbox/internal/base/introspect"
	"github.com/watermill-inbox/watermill-inbox/internal/base/logline"
	"github.com/watermill-inbox/watermill-inbox/internal/consume/pipeline"
	"github.com/watermill-inbox/watermill-inbox/internal/consume/transport"
	"github.com/watermill-inbox/watermill-inbox/middleware"
)

// logFields returns the fields of the "Handler plan" log line, which lists a handler's settings.
// Every handler has that line, including those of cqrs processors. These fields need explanation:
//   - subscriber is the type inside any wrappers, if the router recognizes it.
//   - concurrency is the number of messages in flight.
//   - stored_messages reports whether the handler receives retries, replays and accepted messages.
//   - on_failure is a [strategy].
//   - isolation appears only if it is not the default.
//   - throttled appears only for a subscriber of package throttle.
//   - ordering is ordered, by_key, unordered or unknown. Package rabbitmq reports by_key regardless
//     of Ordered, but uses the strategy of an unordered subscriber unless Ordered is on.
//   - ordering_key and on_dead report whether OrderingKey and a dead hook are set.
//   - tries limits the handler runs per delivery, and backoff lists the delays between deliveries.
//   - max_attempts is a number of failed deliveries, "unlimited" or "set by the broker".
//   - accepted_backoff appears only if accepted messages have another schedule than the broker's.
func (p *plan) logFields() watermill.LogFields {
	policy := p.brokerPolicy
	attempts := "unlimited"
	concurrency := "unknown"

	backoffReason := p.reasons.backoff
	if p.transport.Inbox {
		policy = p.storedPolicy
		if p.usesAcceptedBackoff() {
			policy.Pauses = p.acceptedBackoff
			backoffReason = "Config.Accepted.MinRetry or MaxRetry"
		}
	}

	if p.onFailure == failTopic {
		backoffReason += "; backoff and max_attempts apply only if a message does not reach the dead-letter topic"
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
		"handler": p.spec.name, "consumer": p.name, "topic": p.spec.topic, "subscriber": p.transport.Name,
		"mode": string(p.mode), "concurrency": concurrency, "stored_messages": p.receivesStored || p.transport.Inbox,
		"inbox": p.inbox, "inbox_reason": p.reasons.inbox, "outbox": p.outbox, "outbox_reason": p.reasons.outbox,
		"ordering": string(p.ordering), "ordering_reason": p.reasons.ordering, "ordering_key": p.spec.cfg.OrderingKey != nil,
		"on_failure": string(p.onFailure), "on_failure_reason": p.reasons.onFailure,
		"tries": cmp.Or(p.retry.Tries, pipeline.DefaultTries), "max_attempts": attempts, "backoff": "none",
	}

	if p.spec.throttled != "" {
		fields["throttled"] = true
	}
	if p.isolation != 0 {
		fields["isolation"] = p.isolation.String()
	}

	switch {
	case p.transport.Records && p.spec.cfg.OrderingKey != nil:
		fields["ordering"] = "by_key"
		fields["ordering_reason"] = "SubscriberConfig.OrderingKey"
	case p.transport.Records && p.ordering == transport.Ordered && !p.ordersPartitions():
		fields["ordering"] = "by_key"
		fields["ordering_reason"] = "the record's key"
	case p.byKey && !p.transport.Records:
		fields["ordering"] = "by_key"
		fields["ordering_reason"] = "SubscriberConfig.OrderingKey, if the queue has only one active consumer"
	}

	if len(policy.Pauses) > 0 {
		fields["backoff"] = fmt.Sprint(policy.Pauses)
		fields["backoff_reason"] = backoffReason
	}

	if p.usesAcceptedBackoff() && !p.transport.Inbox {
		fields["accepted_backoff"] = fmt.Sprint(p.acceptedBackoff)
	}

	return fields
}

// maxSubscriptions is the highest concurrency that a warning recommends. With watermill-amqp, each
// subscription uses one of the connection's 2,047 channels.
const maxSubscriptions = 2000

// notice is a startup log line about a handler.
type notice struct {
	line   logline.Line
	fields watermill.LogFields
}

// notices returns the startup log lines about guarantees that the handler lacks and settings that
// have no effect.
func (p *plan) notices(cfg Config, store storeFeatures) (all []notice) {
	add := func(applies bool, line logline.Line, fields watermill.LogFields) {
		if applies {
			all = append(all, notice{line, fields.Add(watermill.LogFields{"consumer": p.name, "topic": p.spec.topic})})
		}
	}

	spec := p.spec
	inboxOff := cfg.Inbox != nil && !p.inbox
	add(inboxOff && p.transport.InProcess,
		logInboxOffInProcess, nil)
	add(inboxOff && !p.transport.InProcess,
		logInboxOff,
		watermill.LogFields{"setting": p.reasons.inbox})
	add(p.inbox && p.formerName != "" && store.names == nil,
		logNoFormerNames, nil)

	acceptedOff := cmp.Or(spec.cfg.EnableAccepted, cfg.EnableAccepted) == Off
	add(p.inbox && store.acceptor == nil && !acceptedOff && !p.transport.Inbox,
		logNoStoredMessages, nil)
	add(p.onFailure == failNack && p.inbox && acceptedOff && len(p.retry.Pauses) > 0,
		logPausesIgnored, nil)
	add(p.onFailure == failStore && store.noRetryQueue,
		logNoRetryQueue, nil)
	add(p.onFailure == failNack && p.backsOff() && p.retry.Pauses == nil && p.retry.MaxAttempts != 0 && p.retry.MaxAttempts != 1,
		logMaxAttemptsWithoutPauses, watermill.LogFields{"max_attempts": p.retry.MaxAttempts})
	shortened := p.shortenedSchedule(cfg)
	add(shortened != nil, logScheduleShortened, shortened)

	add(p.onFailure == failStore && p.doubtsOrdering(), logOrderingUnknown, nil)
	add(p.onFailure == failHoldUntilConcurrent && (p.transport.InFlight == 1 || (p.transport.WrapsUnordered && !p.transport.Concurrent)) && spec.cfg.OrderingKey == nil,
		logQueueBlocks, nil)
	add(p.ordering == transport.Ordered && p.transport.Concurrent && !p.transport.Grouped && !p.byKey,
		logOrderedButConcurrent, nil)
	add(p.transport.Described && !p.transport.Records && (spec.cfg.OrderingKey != nil || p.ordersPartitions()),
		logOrderedButConcurrent, watermill.LogFields{"remedy": "Let the subscriber's wrapper pass on the context of Subscribe, which carries the handler's ordering settings."})
	add(p.inbox && p.ordering == transport.Ordered && p.transport.CannotRequeue() && !p.transport.Flat && !p.transport.Partitioned && spec.cfg.OrderingKey == nil,
		logOrderingKeyMissing, nil)
	add(p.transport.OneSubscription && spec.inFlight.parallel > 1, logParallelIgnored, nil)
	add(p.transport.WrapsDeadLetters && p.backsOff() && !p.overridesBroker(),
		logDeadLettersHidden, nil)
	add(p.transport.WrapsSQL && p.commitsSeparately(), logSQLWrapped, nil)
	add(p.transport.TransientQueue, transport.LogQueueNotDurable, nil)
	add(p.transport.Competes && spec.inFlight.parallel > 1 && spec.cfg.OrderingKey != nil, transport.LogCompetingConsumers, nil)

	for _, line := range p.transport.Warnings {
		add(true, line, nil)
	}

	add(spec.cfg.Batch > 1 && !p.inbox, logBatchWithoutInbox, nil)
	add((p.transport.InFlight > 0 && p.transport.InFlight < p.batchSize) || (p.onePerPartition() && p.batchSize > 1),
		logFewInFlight, p.inFlightAdvice())

	if !p.outbox && spec.publishTopic != "" {
		rejectsOutput := p.inbox && !cfg.AcceptOutputLoss
		add(rejectsOutput && !spec.hasPublisher, logTopicWithoutOutbox, nil)
		add(!rejectsOutput && len(spec.subscribers) > 0 && introspect.IsNil(spec.publisher), // a hidden handler's publisher is unknown
			logline.Advisory(logTopicWithoutOutbox), p.unpublishableAdvice())
	}

	routes := cfg.routes()
	differs, err := transport.TopologyDiffers(routeOf(routes, spec.topic).publisher, spec.subscribers...)
	add(differs, logTopologyDiffers, nil)
	if err != nil {
		add(true, transport.Unreadable(err, "The publisher and the subscriber may use different topologies."), nil)
	}

	add(p.outbox && len(routes) == 0 && (spec.hasPublisher || (!spec.wrapped && spec.publishTopic != "")),
		logNoForwarder, nil)

	if p.outbox && spec.publishTopic != "" {
		target := routeOf(routes, spec.publishTopic)
		add(len(routes) > 0 && target.publisher == nil,
			logTopicNotForwarded, watermill.LogFields{"publish_topic": spec.publishTopic})
		if spec.expectsOtherPublisher(target.publisher) {
			add(true, logPublisherUnused.If(spec.publisherDiffers(target.publisher)), unusedPublisherFields(spec, target))
		}
	}

	return all
}

func (p *plan) usesAcceptedBackoff() bool {
	return p.acceptedBackoff != nil && (p.receivesStored || (p.inbox && p.transport.Inbox))
}

// shortenedSchedule returns the fields of logScheduleShortened, or nil if that warning does not apply.
func (p *plan) shortenedSchedule(cfg Config) watermill.LogFields {
	if p.onFailure == failTopic {
		if !p.backsOff() || len(p.retry.Pauses) == 0 {
			return nil
		}

		return watermill.LogFields{
			"setting": "Config.DeadLetter",
			"reason":  "a message goes to the dead-letter topic after its first failed delivery, without the delays of Retry.Pauses",
			"remedy":  "To retry first, remove Config.DeadLetter, and publish to the topic from OnDead; see docs/retries.md#dead-letter-topic-or-exchange.",
		}
	}

	actual := totalDelay(p.acceptedBackoff)
	usual := totalDelay(p.storedPolicy.Pauses)
	if !p.usesAcceptedBackoff() || actual >= usual {
		return nil
	}

	var settings []string
	if cfg.Accepted.MinRetry != 0 {
		settings = append(settings, "Config.Accepted.MinRetry")
	}
	if cfg.Accepted.MaxRetry != 0 {
		settings = append(settings, "Config.Accepted.MaxRetry")
	}

	return watermill.LogFields{
		"setting": strings.Join(settings, ", "),
		"reason":  fmt.Sprintf("a failing message that Accept or throttle.Intake has stored is dead after about %s instead of %s", actual, usual),
		"remedy":  "Set Retry.Pauses, which takes precedence, or remove Accepted.MinRetry and Accepted.MaxRetry.",
	}
}

func (p *plan) unpublishableAdvice() watermill.LogFields {
	effect := "a delivery fails if it returns messages."
	if p.inbox {
		effect = "its returned messages are lost."
	}
	return watermill.LogFields{
		"detail": "The handler has no publisher either, so " + effect, "outbox_reason": p.reasons.outbox,
		"remedy": "Set Config.Outbox and turn EnableOutbox on, or pass a publisher to AddHandler. If a middleware or decorator consumes the messages, add this event to SubscriberConfig.AcceptWarnings.",
	}
}

// doubtsOrdering reports whether the subscriber might deliver in order, and the application has set
// neither Ordered nor Retry.Aside. Moving a failed message to the retry queue could then reorder
// messages unexpectedly, so the router logs a warning.
func (p *plan) doubtsOrdering() bool {
	return !p.byKey && p.transport.MayOrder && !p.transport.Inbox && p.retry.Aside == Auto && p.spec.cfg.Ordered == Auto
}

func (p *plan) onePerPartition() bool {
	return p.transport.Partitioned || (p.transport.Records && p.ordersPartitions())
}

func (p *plan) inFlightAdvice() watermill.LogFields {
	enough := 4 * p.batchSize
	setting := "SubscriberConfig.Batch"
	if p.mode == execBatch {
		enough = 2 * p.batchSize
		setting = "BatchConfig.MaxMessages"
	}

	if p.onePerPartition() {
		return watermill.LogFields{
			"setting": setting, "messages": p.batchSize, "in_flight": "one per partition",
			"remedy": "Add partitions for more throughput, and leave BatchConfig.Wait at 0. On Kafka, router.Parallel only adds members to the consumer group. If only keys need an order, use package router/kafka, and leave Ordered and Retry.Aside unset.",
		}
	}

	remedy := fmt.Sprintf("Raise the in-flight limit with router.Parallel(subscriber, %d), unless ordering matters.", min(enough, maxSubscriptions))
	if p.transport.Serial {
		remedy = "Set " + setting + " to 1, because watermill-sql delivers one message at a time, even with router.Parallel."
	} else if p.transport.WrapsInFlight {
		remedy = fmt.Sprintf("Set InFlight of the wrapped subscriber to %d, unless ordering matters.", min(enough, maxSubscriptions))
	}

	return watermill.LogFields{"setting": setting, "messages": p.batchSize, "in_flight": p.transport.InFlight, "remedy": remedy}
}

// couldShare reports whether the handler could process several messages in one transaction for
// higher throughput, but has not set SubscriberConfig.Batch.
func (p *plan) couldShare() bool {
	return p.spec.cfg.Batch == 0 && p.mode == execTransactional && p.inbox && p.spec.cfg.Joiner == nil && !p.retry.CountBeforeStart && p.transport.Concurrent
}
