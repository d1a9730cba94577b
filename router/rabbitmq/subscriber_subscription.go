package rabbitmq

import (
	"context"
	"errors"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	wmamqp "github.com/ThreeDotsLabs/watermill-amqp/v2/pkg/amqp"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/cenkalti/backoff/v5"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/broker"
	"github.com/watermill-inbox/watermill-inbox/internal/timeutil"
)

// subscription consumes one queue for one call of Subscribe. It starts a new [consumer] whenever its
// channel is lost.
type subscription struct {
	subscriber   *Subscriber
	connection   *connection // shared with the subscriber, or dedicated after an undecodable message
	topic, queue string
	slots        chan struct{}         // a semaphore with one slot per message in flight
	out          chan *message.Message // the result of Subscribe
	ctx          context.Context       // parent of the message contexts; canceled when the subscription ends
	cancel       context.CancelFunc

	suspension *broker.Suspension      // active while an operator has paused the handler
	riskLogger watermill.LoggerAdapter // the subscriber's logger with the router's policy for warnings

	keyOf          broker.KeyFunc  // nil unless the subscription orders by key
	keyQueues      broker.KeyLocks // one queue per key; outlives a consumer, as its running handlers do
	formerConsumer formerConsumerCheck

	mustCheckCompetitors bool // the handler has ordering keys, and warnOfCompetingConsumers has not run yet

	singleFetchesLeft      int  // messages still to be fetched one at a time after an undecodable message
	routerStoresUnreadable bool // the router accepts messages that the marshaler cannot decode

	// A rescue is a message that the router stores in the inbox, because it is near the queue's
	// delivery limit. The first consumer scans the head of the queue for such messages.
	rescuer        *broker.Rescue     // nil without a router
	pendingRescues []*message.Message // delivered for a rescue; can include acked and nacked messages
	scanDone       bool               // the first consumer's scan has ended
}

// newSubscription returns a subscription that does not consume yet. If ctx comes from package router,
// the calls of package transport agree with the router on the features that the subscription uses.
func (s *Subscriber) newSubscription(ctx context.Context, topic string, inFlight int) *subscription {
	q := &subscription{
		subscriber: s,
		connection: s.connection,
		topic:      topic,
		slots:      make(chan struct{}, inFlight),
		out:        make(chan *message.Message),
	}

	// Each Offer function announces a feature to the router, and returns the router's side of that feature:
	//
	//   - OfferDecoder lets the router store a message that the marshaler cannot decode, and decode it at a replay.
	//   - OfferSuspension lets q.suspension report pauses. The message contexts must derive from its result.
	//   - OfferRescue makes the router delay its handlers until endScan is called, so every path must call that.
	//   - OfferKeyOrder returns the handler's key function, if it has one.
	q.routerStoresUnreadable = broker.OfferDecoder(ctx, s.unmarshalFromOriginal)
	q.suspension = &broker.Suspension{RetainsBacklog: s.cfg.queueRetainsBacklog(), Requeue: s.GiveBack}
	q.ctx, q.cancel = context.WithCancel(broker.OfferSuspension(ctx, q.suspension))
	q.rescuer = broker.OfferRescue(ctx)
	q.mustCheckCompetitors = broker.HasOrderingKey(ctx)

	// The router makes messages from the inbox share the in-flight limit only if the application has chosen that limit.
	if !s.hasExplicitLimit {
		broker.ReportDefaultInFlight(ctx)
	}

	// A subscription with a single slot keeps the order of all messages, so it needs no keys.
	if !q.deliversOneAtATime() {
		q.keyOf = broker.OfferKeyOrder(ctx)
	}

	return q
}

// deliversOneAtATime reports whether the subscription delivers one message at a time.
func (q *subscription) deliversOneAtATime() bool { return cap(q.slots) == 1 }

// startFirstConsumer starts consuming for Subscribe. If a message that the AMQP driver cannot decode closes the shared
// connection meanwhile, it moves the subscription to a dedicated connection and retries once.
//
// It returns neither a consumer nor an error if such a message closes the dedicated connection too. Subscribe then
// succeeds, and [subscription.run] keeps retrying.
func (q *subscription) startFirstConsumer() (*consumer, error) {
	// The error of newConsumer need not show why the connection was lost. The connection counts how often an
	// undecodable message has closed it, so compare that count before and after the call.
	lossesBefore := q.connection.awaitUndecodableLossCount()
	first, err := q.newConsumer(q.ctx)
	if err == nil {
		return first, nil
	}

	lostToMessage := q.connection.awaitUndecodableLossCount() > lossesBefore
	if !lostToMessage {
		return nil, err
	}

	// An undecodable message has ended the shared connection, but it can be in another
	// subscription's queue. Retry on a dedicated connection.
	q.isolateUndecodable(err)

	first, err = q.newConsumer(q.ctx)
	if err != nil {
		// q.connection is now the new, dedicated connection, whose count has started at 0.
		if q.connection.awaitUndecodableLossCount() > 0 { // the message is in this queue
			return nil, nil
		}
		return nil, err
	}

	return first, nil
}

// idleUntilEnd replaces run if the router's startup is about to fail. It consumes nothing, and tells the router not
// to wait for a scan. When the subscription ends, it cleans up, closes the Go channel that Subscribe has returned, and
// ends the operation that Subscribe has added to subscriber.operations.
func (q *subscription) idleUntilEnd() {
	defer q.subscriber.operations.Done()
	q.endScan()

	select {
	case <-q.ctx.Done():
	case <-q.subscriber.closing:
	}

	q.closeDedicatedConnection()
	q.cancel()
	close(q.out)
}

// backOffResetAfter is how long a consumer must run for the reconnect backoff to start over.
const backOffResetAfter = time.Minute

// run runs c, and replaces it whenever it stops, until the subscription ends. It records each change for Ping. c is nil
// if an undecodable message has kept Subscribe from starting a consumer.
func (q *subscription) run(c *consumer) {
	delays := newBackOff(*q.subscriber.cfg.Connection.Reconnect)

	// Subscribe could not start a consumer. The router's handlers must not wait for its scan.
	if c == nil {
		q.endScan()
		c = q.newConsumerWithBackoff(delays)
	}

	for c != nil {
		began := time.Now()
		stopReason := c.run()
		if stopReason == nil { // the subscription has ended
			return
		}

		// The consumer has closed its channel on purpose, so its successor needs no backoff. If the successor fails to
		// start, its error replaces stopReason and is handled below like a lost consumer.
		if errors.Is(stopReason, errReplaceChannel) {
			c, stopReason = q.newConsumer(q.ctx)
			if stopReason == nil {
				q.reportConsuming(c)
				continue
			}
		}

		q.reportInterrupted(stopReason)
		if time.Since(began) > backOffResetAfter {
			delays.Reset()
		}

		if isUndecodable(stopReason) {
			q.isolateUndecodable(stopReason)
		} else {
			// A subscription that has lost its dedicated connection must reconnect anyway, so it returns to the shared
			// connection. It does not return while single fetches are left, because its queue may still hold the
			// undecodable message.
			if q.singleFetchesLeft == 0 && q.connection.isLost() {
				q.closeDedicatedConnection()
			}
			logConsumerStopped.Log(q.subscriber.logger, stopReason, q.logFields())
		}

		// Before consuming again, wait until the router has stored the messages near the delivery
		// limit. Otherwise, during a database outage, each new consumer would receive them, exceed
		// the broker's consumer timeout and return them, until the broker drops them.
		q.awaitPendingRescues()
		c = q.newConsumerWithBackoff(delays)
	}
}

// newConsumerWithBackoff retries with backoff until it has started a new consumer. It returns nil if the
// subscription ends first.
func (q *subscription) newConsumerWithBackoff(delays *backoff.ExponentialBackOff) *consumer {
	var closedForCredentialsAt time.Time
	for q.sleep(delays.NextBackOff()) {
		c, err := q.newConsumer(q.ctx)
		if err == nil {
			q.reportConsuming(c)
			logConsumerResumed.Log(q.subscriber.logger, q.logFields())
			return c
		}
		q.reportInterrupted(err)

		// The attempt was interrupted by the end of the subscription, so it is not worth logging. The next sleep
		// ends the loop.
		if q.ctx.Err() != nil {
			continue
		}

		// If the broker has denied access and Credentials now returns other values, closeIfCredentialsChanged closes
		// the connection, so that the next attempt logs in with them. Allow that at most once per minute: it interrupts
		// the other subscriptions on the connection, and Credentials may return a new token on every call.
		if time.Since(closedForCredentialsAt) > time.Minute {
			changed, credentialsErr := q.connection.closeIfCredentialsChanged(q.connection.currentSocket(), err)
			err = errors.Join(err, credentialsErr)
			if changed {
				closedForCredentialsAt = time.Now()
			}
		}

		logConsumeFailed.Log(q.subscriber.logger, err, q.logFields())
	}

	return nil
}

// newBackOff returns an exponential backoff with the settings of Connection.Reconnect.
func newBackOff(r wmamqp.ReconnectConfig) *backoff.ExponentialBackOff {
	b := backoff.NewExponentialBackOff()
	b.InitialInterval = r.BackoffInitialInterval
	b.MaxInterval = r.BackoffMaxInterval
	b.Multiplier = r.BackoffMultiplier
	b.RandomizationFactor = r.BackoffRandomizationFactor
	b.Reset()
	return b
}

// sleep waits for d. It returns false if the subscription ends first.
func (q *subscription) sleep(d time.Duration) bool {
	return timeutil.Sleep(q.ctx, d, q.subscriber.closing)
}

func (q *subscription) logFields() watermill.LogFields {
	return watermill.LogFields{"topic": q.topic, "queue": inbox.Clean(q.queue, inbox.MaxID)}
}
