package rabbitmq

import (
	"errors"
	"fmt"
	"maps"
	"math"
	"sync"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
)

// Since RabbitMQ 4.3, a consumer timeout does not close the channel. A quorum queue takes back only
// the overdue messages and activates the standby, whose next messages overtake those that the former
// consumer still has. A subscription that orders by key therefore raises the broker's timeout, and
// closes its channel before a timeout that the application has set.
// Closing the channel returns all messages together, which keeps their order.
//
// The consumer timeout is how long the broker lets a delivery stay unacked. The standby is the next consumer of a
// queue with a single active consumer. A subscription with an in-flight limit of 1 needs none of this: the overdue
// message is its only one, so the order holds.

const (
	timeoutArgument  = "x-consumer-timeout" // in milliseconds
	maxTimeoutMillis = math.MaxInt32        // almost 25 days

	// The unacked messages are sampled timeoutSamples times per timeout, which avoids a timer for each
	// message. A message is overdue after overdueSamples further samples: at 85% to 90% of the timeout.
	timeoutSamples = 20
	overdueSamples = 17
)

var errConsumerTimeout = errors.New("rabbitmq: a message was unacked for almost the consumer timeout, so the channel was closed to requeue all messages in order; " +
	"check the handler and the database, or raise x-consumer-timeout in Consume.Arguments")

// brokerTimeoutCanReorder reports whether the broker's consumer timeout could change the order of a key.
//
// That requires ordering by key, a queue that may be a quorum queue, and RabbitMQ 4.3 or later. An unknown version
// counts as a later one. The version comes from the open connection.
func (q *subscription) brokerTimeoutCanReorder() bool {
	if !q.ordersByKey() || q.subscriber.cfg.declaresQueueType("classic") {
		return false
	}
	return !brokerClosesChannelAtTimeout(q.connection.serverVersion())
}

// enforcedTimeout returns the consumer timeout that the subscription must apply in place of the broker, or 0 for
// none. The timeout is x-consumer-timeout, in milliseconds, from Consume.Arguments or else from Queue.Arguments.
//
// There is no default. The server's own timeout is unknown here and may be much longer than a guess, and each
// needless close would count toward the delivery limit of all unacked messages.
func (q *subscription) enforcedTimeout() time.Duration {
	cfg := q.subscriber.cfg
	if !q.brokerTimeoutCanReorder() {
		return 0
	}

	for _, arguments := range []amqp.Table{cfg.Consume.Arguments, cfg.Queue.Arguments} {
		if millis, _ := integerArgument(arguments[timeoutArgument]); millis > 0 {
			return time.Duration(min(millis, maxTimeoutMillis)) * time.Millisecond
		}
	}

	return 0
}

// brokerClosesChannelAtTimeout reports whether a version of RabbitMQ is known to close the channel at a consumer
// timeout.
func brokerClosesChannelAtTimeout(version string) bool {
	var major, minor int
	if _, err := fmt.Sscanf(version, "%d.%d", &major, &minor); err != nil {
		return false
	}
	return major < 4 || (major == 4 && minor < 3)
}

// consumeArguments returns the arguments of basic.consume. If the broker's consumer timeout could change the order,
// they set x-consumer-timeout to almost 25 days, which overrides the timeout of the server or a policy.
//
// Only quorum queues accept that argument. It is therefore set only if Queue.Arguments declares a quorum queue, or
// if the application already passes the argument itself.
func (c *consumer) consumeArguments() amqp.Table {
	cfg := c.subscriber.cfg
	acceptsTimeout := cfg.declaresQueueType("quorum") || cfg.Consume.Arguments[timeoutArgument] != nil
	if !acceptsTimeout || !c.brokerTimeoutCanReorder() {
		return cfg.Consume.Arguments
	}

	arguments := amqp.Table{}
	maps.Copy(arguments, cfg.Consume.Arguments)
	arguments[timeoutArgument] = int32(maxTimeoutMillis)
	return arguments
}

// enforceConsumerTimeout closes the channel when a message is overdue, until c.channelUnusable is closed. It needs a
// separate goroutine, because [consumer.receiveLoop] blocks while a rescue waits for the database.
//
// The returned function waits for that goroutine to end.
func (c *consumer) enforceConsumerTimeout() (wait func()) {
	if c.consumerTimeout == 0 {
		return func() {}
	}

	var watching sync.WaitGroup
	watching.Go(func() {
		overdue := c.acks.awaitOverdue(c.consumerTimeout, c.channelUnusable)
		if !overdue {
			return
		}

		stopTimeout := c.connection.startCallTimeout()
		defer stopTimeout()

		// Set the flag before the close, so that whyDeliveriesEnded returns errConsumerTimeout. The close ends
		// c.deliveries, so receiveLoop reports the timeout in place of any error of Close.
		c.timedOut.Store(true)
		_ = c.channel.Close()
	})

	return watching.Wait
}

// awaitOverdue waits until a message has been unacked for almost timeout. It returns false if stop
// is closed first.
func (a *ackBatcher) awaitOverdue(timeout time.Duration, stop <-chan struct{}) bool {
	ticker := time.NewTicker(timeout / timeoutSamples)
	defer ticker.Stop()

	var history [overdueSamples]uint64 // a ring with the newest tag of each sample
	for i := 0; ; i = (i + 1) % len(history) {
		select {
		case <-ticker.C:
		case <-stop:
			return false
		}

		// history[i] is the newest tag that was unfinished overdueSamples ticks ago. Tags increase, so a message with
		// that tag or a lower one has been unfinished for at least that long. Tags start at 1, so an entry of 0, which
		// is unused or had no unfinished message, never matches.
		oldest, newest := a.unfinishedRange()
		if oldest <= history[i] {
			return true
		}

		history[i] = newest
	}
}

// unfinishedRange returns the lowest and the highest unfinished tag, or math.MaxUint64 and 0 if there is none. A tag is
// unfinished until its message is acked or nacked.
func (a *ackBatcher) unfinishedRange() (oldest, newest uint64) {
	a.mu.Lock()
	defer a.mu.Unlock()

	oldest = math.MaxUint64
	for tag := range a.unfinished {
		oldest = min(oldest, tag)
		newest = max(newest, tag)
	}
	return oldest, newest
}
