package transport

import (
	"reflect"
	"slices"
	"strings"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/internal/unwrap"
)

// This file reads unexported fields of Watermill's types. If a release renames them, the router
// logs a warning.

const (
	warnBatchLoss = "WARNING: the queue schema of watermill-sql v4 loses the rest of a batch when a handler runs into the AckDeadline, " +
		"and with a Joiner whenever the service stops. Set SubscribeBatchSize to 1"
	warnNoRequeue = "WARNING: Consume.NoRequeueOnNack is set, so watermill-amqp discards every nacked message, even at shutdown. " +
		"Give the queue a dead-letter exchange, or remove the setting"
	warnUnknownVersion = "WARNING: the settings of this subscriber version cannot be read. Upgrade watermill-inbox. Until then, "
)

// readPrivate reads the unexported settings of a watermill-amqp or watermill-sql subscriber, and
// adds warnings about them to t. It reports whether a nack removes the message from its queue.
func (t *Traits) readPrivate(subscriber message.Subscriber) (deadLetters bool) {
	v, warning := reflect.Indirect(reflect.ValueOf(subscriber)), ""
	switch path := v.Type().PkgPath(); {
	case v.Type().Name() != "Subscriber":
	case strings.Contains(path, "/watermill-amqp"):
		if noRequeue := field(v, "config", "Consume", "NoRequeueOnNack"); noRequeue.Kind() != reflect.Bool {
			warning = warnUnknownVersion + "failed messages are stored in the inbox even with Consume.NoRequeueOnNack"
		} else if deadLetters = noRequeue.Bool(); deadLetters {
			warning = warnNoRequeue
		}
	case strings.Contains(path, "/watermill-sql/v4/"):
		// After one ack, a queue schema deletes the whole batch:
		// https://github.com/ThreeDotsLabs/watermill-sql/blob/v4.1.2/pkg/sql/subscriber.go#L356
		offsets, size := field(v, "config", "OffsetsAdapter"), field(v, "config", "SchemaAdapter", "SubscribeBatchSize")
		if !offsets.IsValid() {
			warning = warnUnknownVersion + "make sure that a queue schema has SubscribeBatchSize 1"
		} else if strings.HasSuffix(offsets.Type().Name(), "QueueOffsetsAdapter") && size.CanInt() && size.Int() != 1 {
			warning = warnBatchLoss
		}
	}
	if warning != "" && !slices.Contains(t.Warnings, warning) {
		t.Warnings = append(t.Warnings, warning)
	}
	return deadLetters
}

// field follows a path of field names through pointers and interfaces. It returns the zero Value if
// a field is missing.
func field(v reflect.Value, path ...string) reflect.Value {
	for _, name := range path {
		if v.Kind() != reflect.Struct {
			return reflect.Value{}
		}
		for v = v.FieldByName(name); v.Kind() == reflect.Interface || v.Kind() == reflect.Pointer; {
			v = v.Elem()
		}
	}
	return v
}

// Split returns the subscriber and the transform inside a
// message.MessageTransformSubscriberDecorator. A result is nil if it cannot be read. Watermill's
// router wraps each handler's subscriber in such a decorator.
func Split(decorated message.Subscriber) (inner message.Subscriber, transform func(*message.Message)) {
	inner, _ = unwrap.Field[message.Subscriber](decorated)
	transform, _ = unwrap.Field[func(*message.Message)](decorated)
	return inner, transform
}
