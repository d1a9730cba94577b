package broker

import (
	"cmp"
	"database/sql"
	"slices"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/internal/introspect"
	"github.com/watermill-inbox/watermill-inbox/internal/observe/logline"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/registry"
	"github.com/watermill-inbox/watermill-inbox/transport"
)

// This file applies the unexported settings of Watermill's subscribers, and chooses the safe side if
// a setting is unreadable.

// applyPrivateSettings applies the settings of a recognized subscriber to t, including the warnings about them. depth
// is the number of wrappers around that subscriber.
//
// s holds the properties that the application or the subscriber has declared, with zero values for the others. If s
// lacks the ack deadline or the effect of a nack, applyPrivateSettings writes what it finds to s, and the caller later
// applies s to t.
func (t *Traits) applyPrivateSettings(subscriber message.Subscriber, depth int, s *statedProperties) {
	t.addWarnings(unsafeSettings(subscriber)...)
	t.QueueOf = func(topic string) registry.Queue { return watermillQueue(subscriber, topic) }

	deadline, err := introspect.AckDeadline(subscriber)
	if s.ackDeadline.value != 0 {
		// The stated deadline applies, but the subscriber still cancels a delivery at its own timeout. The router must
		// know that timeout too, so that it can end the handler's run before the earlier of the two.
		if t.CancelsAtDeadline {
			t.CancelsAfter = deadline // 0 if it is unreadable
		}
	} else if err != nil {
		// The deadline is unreadable, so hold a delivery for no longer than the shortest of the default limits.
		t.HoldLimit = min(cmp.Or(t.HoldLimit, ShortHoldLimit), TransactionHoldLimit)
		t.addWarnings(UnreadableWarning(err,
			"The router assumes a short ack deadline, unless SubscriberConfig.Transport.AckDeadline is set."))
	} else {
		s.ackDeadline.value = deadline
	}

	switch introspect.TransportName(subscriber) {
	case amqpName:
		t.applyAMQPSettings(subscriber, depth, s)
	case kafkaName:
		t.applyKafkaSettings(subscriber)
	case sqlName:
		t.applySQLSettings(subscriber)
	}
}

// applyAMQPSettings records in t the kind of queue that a watermill-amqp subscriber declares. It also finds out what a
// nack does, and writes that to s.nack unless it is stated. If a nack may not requeue, applyAMQPSettings sets
// [Traits.Disconnect] and [Traits.AwaitReconnect], because closing the connection is then the only way to return
// messages to the queue.
func (t *Traits) applyAMQPSettings(subscriber message.Subscriber, depth int, s *statedProperties) {
	// An error is ignored, because these two traits only decide which warnings are logged.
	if transient, competing, err := introspect.AMQPQueue(subscriber); err == nil {
		t.TransientQueue = transient
		t.HasCompetingConsumers = competing
	}

	// With NoRequeueOnNack, the broker discards a nacked message unless the queue has a dead-letter exchange. A policy
	// on the server can set that exchange, which the subscriber's settings do not show. The application can say so by
	// stating NackDeadLetters, which silences the warning.
	noRequeue, hasExchange, err := introspect.AMQPNack(subscriber)
	discards := err == nil && noRequeue && !hasExchange
	if discards && s.nack.value != transport.NackDeadLetters {
		t.addWarnings(logNoRequeue)
	}

	nackIsStated := s.nack.value != 0
	if !nackIsStated {
		if err != nil {
			// The setting is unreadable, so assume the worst.
			s.nack.value = transport.NackDiscards
			t.addWarnings(logUnknownAMQPVersion)
		} else if noRequeue { // even without hasExchange, because a server policy may set the exchange
			s.nack.setFromPrivateSettings(transport.NackDeadLetters, depth)
			t.MayLackExchange = !hasExchange
		}
	}

	knownToRequeue := err == nil && !noRequeue
	if knownToRequeue || s.nack.value == transport.NackRequeues {
		return
	}

	current, err := introspect.AMQPConnection(subscriber)
	if err != nil {
		t.addWarnings(UnreadableWarning(err,
			"At shutdown, the router cannot requeue a message that it can neither store nor handle."))
		return
	}

	d := &disconnector{subscriber: subscriber, currentConn: current}
	t.Disconnect = d.disconnect
	t.AwaitReconnect = d.awaitReconnect
}

// applySQLSettings stores the isolation level of a watermill-sql subscriber in t. It adds a warning if the subscriber
// has a queue schema that fetches several rows at a time. Such a schema deletes all those rows once one is acked, and
// so can lose messages.
func (t *Traits) applySQLSettings(subscriber message.Subscriber) {
	isolation, err := introspect.SQLIsolation(subscriber)
	if err != nil {
		// Assume the strictest level, so that a replayed message is not less isolated than its first delivery.
		isolation = sql.LevelSerializable
		t.addWarnings(UnreadableWarning(err,
			"A handler with a Joiner runs replayed messages at Serializable, unless SubscriberConfig.Isolation is set."))
	}
	t.Isolation = isolation

	batches, err := introspect.SQLQueueFetchesBatches(subscriber)
	if err != nil {
		t.addWarnings(logUnknownSQLVersion)
	} else if batches {
		t.addWarnings(logSQLQueueLosesMessages)
	}
}

// addWarnings adds lines to t.Warnings, without duplicates. It logs nothing.
func (t *Traits) addWarnings(lines ...logline.Warning) {
	for _, line := range lines {
		if !slices.Contains(t.Warnings, line) {
			t.Warnings = append(t.Warnings, line)
		}
	}
}

// UnwrapTransformDecorator returns the subscriber and the transform inside a
// message.MessageTransformSubscriberDecorator. A result is nil if it cannot be read.
//
// Watermill's router wraps each handler's subscriber in such a decorator. Package router takes it apart, to inspect the
// subscriber inside and to avoid the goroutine that the decorator would start.
func UnwrapTransformDecorator(decorated message.Subscriber) (inner message.Subscriber, transform func(*message.Message)) {
	inner, _ = introspect.Wrapped[message.Subscriber](decorated)
	transform, _ = introspect.Wrapped[func(*message.Message)](decorated)
	return inner, transform
}
