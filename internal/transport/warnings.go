package transport

import (
	"reflect"
	"runtime"
	"strings"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/internal/logline"
	"github.com/watermill-inbox/watermill-inbox/internal/unwrap"
)

// This file detects unsafe settings in the unexported fields of Watermill's types. A setting that
// cannot be read causes no warning. tests/e2e/brokers checks the field names against the modules.

// These are the values of sarama.WaitForAll and sarama.OffsetNewest.
const (
	kafkaWaitForAll   = -1
	kafkaOffsetNewest = -1
)

// PublisherWarnings returns a log line for each unsafe setting of publisher, or of a publisher that
// it wraps. publisher may be nil.
func PublisherWarnings(publisher message.Publisher) (warnings []logline.Risk) {
	for _, layer := range unwrap.Layers(publisher) {
		warnings = append(warnings, unsafeSettings(layer)...)
	}
	return warnings
}

// unsafeSettings returns the warnings about one of Watermill's publishers or subscribers.
func unsafeSettings(component any) (warnings []logline.Risk) {
	v := reflect.Indirect(reflect.ValueOf(component))
	is := func(module, name string) bool {
		return v.Type().Name() == name && strings.Contains(v.Type().PkgPath(), "/"+module+"/")
	}
	warn := func(unsafe bool, line logline.Risk) {
		if unsafe {
			warnings = append(warnings, line)
		}
	}
	config := field(v, "config")
	switch {
	case is("watermill-amqp", "Publisher"):
		warn(isFalse(field(config, "Publish", "ConfirmDelivery")) && isFalse(field(config, "Publish", "Transactional")), logAMQPNoConfirms)
	case is("watermill-amqp", "Subscriber"):
		marshaler := field(config, "Marshaler")
		warn(marshaler.IsValid() && marshaler.Type().Name() == "DefaultMarshaler" && isQuorum(field(config, "Queue", "Arguments")), logAMQPQuorumMarshaler)
	case is("watermill-kafka", "Publisher"):
		acks := field(config, "OverwriteSaramaConfig", "Producer", "RequiredAcks")
		warn(acks.CanInt() && acks.Int() != kafkaWaitForAll, logKafkaAcks)
	case is("watermill-kafka", "Subscriber"):
		initial := field(config, "OverwriteSaramaConfig", "Consumer", "Offsets", "Initial")
		warn(initial.CanInt() && initial.Int() == kafkaOffsetNewest, logKafkaNewestOffset)
	case is("watermill-nats", "Publisher"):
		warn(isTrue(field(config, "JetStream", "Disabled")), logNATSCore)
		warn(limitsReconnects(v), logNATSReconnectLimit)
	case is("watermill-nats", "Subscriber"):
		disabled := field(config, "JetStream", "Disabled")
		warn(isTrue(disabled), logNATSCore)
		warn(isFalse(disabled) && lacksManualAck(field(config, "JetStream", "SubscribeOptions")), logNATSAutoAck)
		warn(limitsReconnects(v), logNATSReconnectLimit)
	case is("watermill-redisstream", "Subscriber"):
		group := field(config, "ConsumerGroup")
		warn(group.Kind() == reflect.String && group.String() == "", logRedisNoGroup)
	}
	return warnings
}

// isQuorum reports whether an amqp.Table of queue arguments declares a quorum queue.
func isQuorum(arguments reflect.Value) bool {
	queueType := queueArgument(arguments, "x-queue-type")
	return queueType.IsValid() && queueType.Elem().String() == "quorum"
}

// queueArgument returns an entry of an amqp.Table, or the zero Value.
func queueArgument(arguments reflect.Value, name string) reflect.Value {
	if arguments.Kind() != reflect.Map || !arguments.Type().AssignableTo(reflect.TypeFor[map[string]any]()) {
		return reflect.Value{}
	}
	return arguments.MapIndex(reflect.ValueOf(name))
}

// lacksManualAck reports whether a []nats.SubOpt lacks nats.ManualAck(). That option is a closure,
// so only its function name identifies it. The name contains "ManualAck" even after inlining.
func lacksManualAck(options reflect.Value) bool {
	if options.Kind() != reflect.Slice {
		return false
	}
	for _, option := range options.Seq2() {
		if option.Kind() == reflect.Interface {
			option = option.Elem()
		}
		if option.Kind() == reflect.Func && strings.Contains(runtime.FuncForPC(option.Pointer()).Name(), ".ManualAck.") {
			return false
		}
	}
	return true
}

// limitsReconnects reports whether the connection of a watermill-nats publisher or subscriber
// eventually stops reconnecting.
func limitsReconnects(v reflect.Value) bool {
	for _, options := range []reflect.Value{
		field(v, "conn", "conn", "Opts"), // package nats with JetStream
		field(v, "conn", "Opts"),         // package nats without JetStream
		field(v, "nc", "Opts"),           // package jetstream
	} {
		if limit := field(options, "MaxReconnect"); limit.CanInt() {
			return limit.Int() >= 0 || isFalse(field(options, "AllowReconnect"))
		}
	}
	return false
}

// isTrue and isFalse both return false for a missing field.
func isTrue(v reflect.Value) bool  { return v.Kind() == reflect.Bool && v.Bool() }
func isFalse(v reflect.Value) bool { return v.Kind() == reflect.Bool && !v.Bool() }
