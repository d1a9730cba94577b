package transport

import (
	"cmp"
	"database/sql"
	"slices"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/internal/base/introspect"
	"github.com/watermill-inbox/watermill-inbox/internal/base/logline"
	public "github.com/watermill-inbox/watermill-inbox/transport"
)

// This file applies the unexported settings of Watermill's subscribers, and chooses the safe side if
// a setting is unreadable.

// readSettings applies the settings of the recognized subscriber at the given depth to t, including the warnings about
// them. If s does not state the ack deadline or the effect of a nack, readSettings also writes what it finds to s.
func (t *Traits) readSettings(subscriber message.Subscriber, depth int, s *statedProperties) {
	t.warn(unsafeSettings(subscriber)...)

	deadline, err := introspect.AckDeadline(subscriber)
	if s.deadline.value != 0 {
		// The stated deadline applies, but the subscriber still cancels a delivery at its own timeout.
		if t.CancelsAtDeadline {
			t.CancelsAfter = deadline
		}
	} else if err != nil {
		t.HoldLimit = min(cmp.Or(t.HoldLimit, ShortHold), TransactionHold)
		t.warn(Unreadable(err, "The router assumes a short ack deadline, unless SubscriberConfig.Transport.AckDeadline is set."))
	} else {
		s.deadline.value = deadline
	}

	switch introspect.TransportName(subscriber) {
	case amqpName:
		t.readAMQP(subscriber, depth, s)
	case sqlName:
		t.readSQL(subscriber)
	}
}

// readAMQP finds out what a nack does on a watermill-amqp subscriber. If a nack may not requeue, it sets
// [Traits.Disconnect] as the way to return messages to the queue.
func (t *Traits) readAMQP(subscriber message.Subscriber, depth int, s *statedProperties) {
	if transient, competing, err := introspect.AMQPQueue(subscriber); err == nil { // only advisories depend on these
		t.TransientQueue = transient
		t.Competes = competing
	}

	noRequeue, hasExchange, err := introspect.AMQPNack(subscriber)
	discards := err == nil && noRequeue && !hasExchange
	if discards && s.nack.value != public.NackDeadLetters {
		t.warn(logNoRequeue)
	}

	if s.nack.value == 0 { // a stated effect takes precedence
		if err != nil {
			s.nack.value = public.NackDiscards
			t.warn(logUnknownAMQPVersion)
		} else if noRequeue { // a policy on the server can set the exchange
			s.nack.set(public.NackDeadLetters, depth)
		}
	}

	knownToRequeue := err == nil && !noRequeue
	if knownToRequeue || s.nack.value == public.NackRequeues {
		return
	}

	current, err := introspect.AMQPConnection(subscriber)
	if err != nil {
		t.warn(Unreadable(err, "At shutdown, the router cannot requeue a message that it can neither store nor handle."))
		return
	}

	d := &disconnector{subscriber: subscriber, current: current}
	t.Disconnect = d.disconnect
	t.AwaitReconnect = d.awaitReconnect
}

// readSQL reads the isolation level of a watermill-sql subscriber, and warns if its schema can lose messages.
func (t *Traits) readSQL(subscriber message.Subscriber) {
	isolation, err := introspect.SQLIsolation(subscriber)
	if err != nil {
		isolation = sql.LevelSerializable
		t.warn(Unreadable(err, "A handler with a Joiner runs replayed messages at Serializable, unless SubscriberConfig.Isolation is set."))
	}
	t.Isolation = isolation

	batches, err := introspect.SQLQueueFetchesBatches(subscriber)
	if err != nil {
		t.warn(logUnknownSQLVersion)
	} else if batches {
		t.warn(logBatchLoss)
	}
}

// warn adds the lines that Warnings does not have yet.
func (t *Traits) warn(lines ...logline.Risk) {
	for _, line := range lines {
		if !slices.Contains(t.Warnings, line) {
			t.Warnings = append(t.Warnings, line)
		}
	}
}

// Split returns the subscriber and the transform inside a message.MessageTransformSubscriberDecorator. A result is nil
// if it cannot be read. Watermill's router wraps each handler's subscriber in such a decorator. Package router takes it
// apart, to inspect the subscriber inside and to save the decorator's goroutine.
func Split(decorated message.Subscriber) (inner message.Subscriber, transform func(*message.Message)) {
	inner, _ = introspect.Wrapped[message.Subscriber](decorated)
	transform, _ = introspect.Wrapped[func(*message.Message)](decorated)
	return inner, transform
}
