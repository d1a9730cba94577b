package rabbitmq

import (
	"context"
	"time"

	"github.com/ThreeDotsLabs/watermill"

	"github.com/watermill-inbox/watermill-inbox/internal/broker"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/registry"
)

// This file warns of setups that can lose or reorder messages.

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

		if recounts == consumerRecounts {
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
func (q *subscription) warnOfSettings(hasInbox bool) {
	cfg := q.subscriber.cfg

	if !cfg.Queue.Durable && cfg.declaresQueue() {
		broker.LogQueueNotDurable.OrAdvisory(hasInbox).Log(q.riskLogger, q.logFields())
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

// identify returns the named queue as the router compares it with those of other consumers.
func (c SubscriberConfig) identify(queue string) registry.Queue {
	var vhost string
	if c.Connection.AmqpConfig != nil {
		vhost = c.Connection.AmqpConfig.Vhost
	}
	return broker.AMQPQueue(c.Connection.AmqpURI, vhost, queue)
}
