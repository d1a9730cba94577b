package rabbitmq

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/watermill-inbox/watermill-inbox/internal/broker"
	"github.com/watermill-inbox/watermill-inbox/internal/broker/amqpurl"
	"github.com/watermill-inbox/watermill-inbox/internal/observe/logline"
)

// This file warns of setups that can lose or reorder messages, or divide them among handlers.

// queueID identifies a queue on a broker, regardless of the user or subscriber that consumes it.
type queueID struct {
	host  string
	port  int
	vhost string
	name  string
}

// queueIDOf returns the identity of the named queue at address. If address lists several nodes, it
// uses the URL that sorts first, so that the order of the nodes does not matter.
func queueIDOf(address, name string) queueID {
	var urls []string
	for _, url := range amqpurl.Split(address) {
		urls = append(urls, amqpurl.ExpandHosts(url)...)
	}
	u, _ := amqp.ParseURI(slices.Min(urls)) // validate has checked the addresses
	return queueID{host: u.Host, port: u.Port, vhost: u.Vhost, name: name}
}

// queueUsers holds the subscriptions of this process. It is global, because handlers with
// separate subscribers can still share a queue.
var queueUsers = struct {
	sync.Mutex
	queues map[<-chan struct{}]queueUser // by the subscription's Done channel
}{queues: map[<-chan struct{}]queueUser{}}

// queueUser describes a subscription for warnOfSharedQueue.
type queueUser struct {
	queue   queueID
	handler broker.Handler
	policy  *logline.Policy
	logger  watermill.LoggerAdapter
	fields  watermill.LogFields
}

// register records a subscription that lasts until done is closed, and returns the queue's other
// subscriptions. It also removes the subscriptions that have ended.
func (u queueUser) register(done <-chan struct{}) (others []queueUser) {
	queueUsers.Lock()
	defer queueUsers.Unlock()

	for otherDone, other := range queueUsers.queues {
		select {
		case <-otherDone:
			delete(queueUsers.queues, otherDone)
		default:
			if other.queue == u.queue {
				others = append(others, other)
			}
		}
	}

	queueUsers.queues[done] = u
	return others
}

// takesMessagesOf reports whether u and other are known to be different consumers, of which one has an inbox and
// therefore needs every message. Replicas of one consumer, and workers without an inbox, share a queue on purpose.
func (u queueUser) takesMessagesOf(other queueUser) bool {
	if !u.handler.HasInbox && !other.handler.HasInbox {
		return false
	}

	if u.handler.Consumer != "" && other.handler.Consumer != "" {
		return u.handler.Consumer != other.handler.Consumer
	}

	// A name is unknown, but two handlers of one router never have the same consumer.
	return u.policy.SharesStartup(other.policy) && !u.handler.Is(other.handler)
}

// warnOfSharedQueue registers the subscription in queueUsers, and logs a warning if another subscription in this
// process consumes the queue. It sets q.sharesQueue for warnOfCompetingConsumers.
//
// policy holds the handler's rules for warnings, and is nil without a router. A handler can accept the warning, which
// suppresses it.
func (q *subscription) warnOfSharedQueue(policy *logline.Policy, handler broker.Handler) {
	own := queueUser{
		queue:   queueIDOf(q.subscriber.cfg.Connection.AmqpURI, q.queue),
		handler: handler,
		policy:  policy,
		logger:  q.riskLogger,
		fields:  q.logFields(),
	}
	others := own.register(q.ctx.Done())

	q.sharesQueue = len(others) > 0
	if !q.sharesQueue {
		return
	}

	losesMessages := slices.ContainsFunc(others, own.takesMessagesOf)
	broker.LogQueueShared.OrCaution(losesMessages).Log(own.logger, own.fields)

	// The warning concerns both handlers, but only the one that subscribes second can detect it, and handlers subscribe
	// in random order. If this handler accepts the warning, the line above is suppressed. Log it then for each earlier
	// handler that does not accept it, so that the result does not depend on the order.
	event := broker.LogQueueShared.Event
	for _, other := range others {
		onlyOtherWantsWarning := policy.Accepts(event) && other.policy != nil && !other.policy.Accepts(event)
		if !onlyOtherWantsWarning {
			continue
		}

		// The warning must not fail the startup of another router. It is therefore logged only if the other handler
		// belongs to the same router, or if its router has finished starting.
		if policy.SharesStartup(other.policy) || other.policy.StartupEnded() {
			broker.LogQueueShared.OrCaution(own.takesMessagesOf(other)).Log(other.logger, other.fields)
		}
	}
}

// After a quick restart, a quorum queue can briefly count the former consumer. These constants limit the wait for
// that consumer to disappear.
const (
	consumerRecounts     = 10
	consumerRecountDelay = 50 * time.Millisecond
)

// warnOfCompetingConsumers logs a warning if the handler has ordering keys and the queue has another consumer, which
// could handle a key's messages out of order. A queue with a single active consumer is safe.
//
// The function clears q.mustCheckCompetitors, so that it checks only before the first consumer. After a reconnect, the
// broker can still count the consumer of the lost connection. It uses a separate channel and ignores errors, so that
// the check cannot fail the subscription.
func (q *subscription) warnOfCompetingConsumers(ctx context.Context) {
	if !q.mustCheckCompetitors || q.subscriber.cfg.hasSingleActiveConsumer() {
		return
	}
	q.mustCheckCompetitors = false

	channel, err := q.connection.openChannel(ctx)
	if err != nil {
		return
	}
	defer func() {
		stopTimeout := q.connection.startCallTimeout()
		defer stopTimeout()

		_ = channel.Close()
	}()

	for recounts := 0; ; recounts++ {
		stopTimeout := q.connection.startCallTimeout()
		state, err := inspectQueue(channel, q.queue)
		stopTimeout()
		if err != nil {
			return
		}
		if state.Consumers == 0 {
			return
		}

		// If the other consumer is a subscription of this process, it will not disappear.
		if q.sharesQueue || recounts == consumerRecounts {
			fields := q.logFields().Add(watermill.LogFields{"consumers": state.Consumers + 1}) // including this one
			broker.LogCompetingConsumers.Log(q.riskLogger, fields)
			return
		}

		if !q.sleep(consumerRecountDelay) {
			return
		}
	}
}

// warnOfSettings logs the queue settings that can drop or reorder messages.
func (q *subscription) warnOfSettings(handler broker.Handler) {
	cfg := q.subscriber.cfg

	if !cfg.Queue.Durable && cfg.declaresQueue() {
		broker.LogQueueNotDurable.OrAdvisory(handler.HasInbox).Log(q.riskLogger, q.logFields())
	}

	// The broker drops a message that is rejected without a requeue, unless a dead-letter exchange receives it.
	if cfg.Consume.NoRequeueOnNack && !cfg.hasDeadLetterExchange() {
		logNoDeadLetterExchange.Log(q.riskLogger, q.logFields())
	}

	// Since RabbitMQ 4.0, a quorum queue drops a message after 20 deliveries by default.
	_, limitConfigured := cfg.deliveryLimit()
	hasDefaultLimit := !limitConfigured && cfg.declaresQueueType("quorum")
	if hasDefaultLimit && !cfg.hasDeadLetterExchange() {
		// This fails startup only if no inbox can store the messages near the limit.
		cannotRescue := q.rescuer == nil || !q.rescuer.Planned
		logDefaultDeliveryLimit.OrAdvisory(cannotRescue).Log(q.riskLogger, q.logFields())
	}

	// An ordered subscription needs a requeued message to be delivered before later ones. A quorum queue without a
	// delivery limit puts it at the end instead, and a queue that delays retries delivers later messages meanwhile.
	ordered := q.deliversOneAtATime() || q.ordersByKey()

	limit, _ := integerArgument(cfg.Queue.Arguments["x-delivery-limit"]) // 0 if it is not set
	unlimitedDeliveries := limit < 0
	if ordered && unlimitedDeliveries {
		logUnlimitedReorders.Log(q.riskLogger, q.logFields())
	}

	retryType := cfg.Queue.Arguments["x-delayed-retry-type"]
	delaysRetries := retryType != nil && retryType != "disabled"
	if ordered && delaysRetries {
		logDelayedRetryReorders.Log(q.riskLogger, q.logFields())
	}
}
