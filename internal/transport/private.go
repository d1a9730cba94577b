package transport

import (
	"reflect"
	"slices"
	"strings"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/internal/introspect"
	"github.com/watermill-inbox/watermill-inbox/internal/logline"
)

// This file reads unexported fields of Watermill's types, which a Watermill release may rename.

// readPrivate reads the unexported settings of one of Watermill's subscribers, and adds warnings to
// t if they are unsafe or cannot be read. It reports whether a nack removes the message from its
// queue.
func (t *Traits) readPrivate(subscriber message.Subscriber) (deadLetters bool) {
	v, warning := reflect.Indirect(reflect.ValueOf(subscriber)), logline.Risk{}
	t.Isolation = max(t.Isolation, sqlIsolation(v))
	switch path := v.Type().PkgPath(); {
	case v.Type().Name() != "Subscriber":
	case strings.Contains(path, "/watermill-amqp"):
		if noRequeue := field(v, "config", "Consume", "NoRequeueOnNack"); noRequeue.Kind() != reflect.Bool {
			warning = logUnknownAMQPVersion
		} else if deadLetters = noRequeue.Bool(); deadLetters {
			d := &disconnector{subscriber: subscriber}
			t.Disconnect, t.AwaitReconnect = d.disconnect, d.awaitReconnect
			if !queueArgument(field(v, "config", "Queue", "Arguments"), "x-dead-letter-exchange").IsValid() {
				warning = logNoRequeue
			}
		}
	case strings.Contains(path, "/watermill-sql/v4/"):
		// A watermill-sql queue schema deletes all rows of a fetch once one of them is acked, so a
		// SubscribeBatchSize other than 1 can lose messages:
		// https://github.com/ThreeDotsLabs/watermill-sql/blob/v4.1.2/pkg/sql/subscriber.go#L356
		offsets, size := field(v, "config", "OffsetsAdapter"), field(v, "config", "SchemaAdapter", "SubscribeBatchSize")
		if !offsets.IsValid() {
			warning = logUnknownSQLVersion
		} else if strings.HasSuffix(offsets.Type().Name(), "QueueOffsetsAdapter") && size.CanInt() && size.Int() != 1 {
			warning = logBatchLoss
		}
	}
	for _, line := range append(unsafeSettings(subscriber), warning) {
		if line.Event != "" && !slices.Contains(t.Warnings, line) {
			t.Warnings = append(t.Warnings, line)
		}
	}
	return deadLetters
}

// field follows a path of field names through pointers and interfaces. It returns the zero Value if
// a field is missing.
func field(v reflect.Value, path ...string) reflect.Value {
	for _, name := range path {
		if !v.IsValid() {
			break
		}
		v = fieldAt(v, fieldIndex(v.Type(), name))
	}
	return v
}

// fieldIndex returns the index of a struct's field, or nil if t has no such field.
func fieldIndex(t reflect.Type, name string) []int {
	if t.Kind() != reflect.Struct {
		return nil
	}
	f, _ := t.FieldByName(name)
	return f.Index
}

// fieldAt is like field, for a result of fieldIndex.
func fieldAt(v reflect.Value, index []int) reflect.Value {
	if index == nil {
		return reflect.Value{}
	}
	v, _ = v.FieldByIndexErr(index) // a nil embedded pointer yields the zero Value
	for v.Kind() == reflect.Interface || v.Kind() == reflect.Pointer {
		v = v.Elem()
	}
	return v
}

// Split returns the subscriber and the transform inside a
// message.MessageTransformSubscriberDecorator. A result is nil if it cannot be read. Watermill's
// router wraps each handler's subscriber in such a decorator.
func Split(decorated message.Subscriber) (inner message.Subscriber, transform func(*message.Message)) {
	inner, _ = introspect.Wrapped[message.Subscriber](decorated)
	transform, _ = introspect.Wrapped[func(*message.Message)](decorated)
	return inner, transform
}
