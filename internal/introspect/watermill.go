package introspect

import (
	"path"
	"reflect"
	"runtime"
	"slices"
	"strings"
	"time"
)

// This file recognizes Watermill's publishers and subscribers, and reads their settings.

// These are the ends of import paths, as [Type.In] expects them.
const (
	amqpPackage  = "watermill-amqp/pkg/amqp"
	kafkaPackage = "watermill-kafka/pkg/kafka"
	sqlPackage   = "watermill-sql/pkg/sql"
)

// transportPackages lists the packages whose types [TransportName] recognizes.
var transportPackages = []string{
	amqpPackage, kafkaPackage, sqlPackage, rabbitMQPackage,
	ModulePath + "/inboxstore",
	"watermill/pubsub/gochannel",
	"watermill-amazonsqs/sns", "watermill-amazonsqs/sqs", // the former name of watermill-aws
	"watermill-aws/sns", "watermill-aws/sqs",
	"watermill-googlecloud/pkg/googlecloud",
	"watermill-http/pkg/http",
	"watermill-nats/pkg/jetstream", "watermill-nats/pkg/nats",
	"watermill-redisstream/pkg/redisstream",
}

// TransportName returns a name such as "nats.Subscriber" if the type of v comes from a known transport.
// It returns "" for any other type, whatever its name.
func TransportName(v any) string {
	if t := TypeOf(v); slices.ContainsFunc(transportPackages, t.In) {
		return path.Base(t.Package) + "." + t.Name
	}
	return ""
}

// deadlineFields holds the path of the ack deadline in each type of subscriber, by [TransportName].
var deadlineFields = map[string]string{
	"jetstream.Subscriber": "ackWait",
	// Kafka has no ack deadline, but a rebalance waits only this long for a consumer.
	"kafka.Subscriber":       "config.OverwriteSaramaConfig.Consumer.Group.Rebalance.Timeout",
	"nats.Subscriber":        "config.AckWaitTimeout",
	"redisstream.Subscriber": "config.MaxIdleTime",
	"sql.Subscriber":         "config.AckDeadline",
}

// AckDeadline returns the time after which a subscriber or its broker stops waiting for an ack, or 0 if
// the subscriber has no such setting.
//
// A delivery that runs longer is canceled or delivered again, so the router must know that limit.
func AckDeadline(subscriber any) (time.Duration, error) {
	field, ok := deadlineFields[TransportName(subscriber)]
	if !ok {
		return 0, nil
	}

	r := newFieldReader(subscriber)
	v := r.fieldOfKind(field, reflect.Int64)
	if !v.IsValid() {
		return 0, r.err // r.err is nil if the field is a nil pointer
	}
	if v.Type() != reflect.TypeFor[time.Duration]() { // the unit is unknown
		return 0, unreadableError(r.rootType, "its field "+field+" is not a time.Duration")
	}

	return time.Duration(v.Int()), nil
}

// A Setting is a setting of a publisher or subscriber with which messages can be lost or stop flowing. The router
// logs a warning for each that [UnsafeSettings] finds.
type Setting int

// These are the results of [UnsafeSettings].
const (
	AMQPNoConfirms      Setting = iota // Publish returns before the broker has accepted the message
	AMQPQuorumMarshaler                // the default marshaler cannot decode a quorum queue's redeliveries
	AMQPRecovery                       // amqp091 reopens a channel, so an ack can reach another message
	KafkaLeaderAcks                    // Publish returns before the replicas have the message
	KafkaNewestOffset                  // without a committed offset, existing messages are skipped
	NATSCore                           // without JetStream, messages are neither stored nor redelivered
	NATSAutoAck                        // the client can ack a message that was not handled
	NATSReconnectLimit                 // the client stops reconnecting during a long outage
	RedisNoGroup                       // without a consumer group, Redis does not record acks
)

// These are the values of sarama.WaitForAll and sarama.OffsetNewest.
const (
	kafkaWaitForAll   = -1
	kafkaOffsetNewest = -1
)

// UnsafeSettings returns the unsafe settings of a publisher or subscriber, and an error for each
// unreadable setting.
func UnsafeSettings(v any) (found []Setting, errs []error) {
	r := newFieldReader(v)

	// add records the result of one check. The reads for that check have already run, and have left any failure in
	// r.err. add then reports the failure instead of the result, and clears it, so that the following checks still
	// count.
	add := func(setting Setting, unsafe bool) {
		if r.err != nil {
			errs = append(errs, r.err)
			r.err = nil
			return
		}
		if unsafe {
			found = append(found, setting)
		}
	}

	switch name := TransportName(v); name {
	case "amqp.Publisher":
		confirms := r.bool("config.Publish.ConfirmDelivery") || r.bool("config.Publish.Transactional")
		add(AMQPNoConfirms, !confirms)

	case "amqp.Subscriber":
		hasDefaultMarshaler := r.typeAt("config.Marshaler").Is(amqpPackage, "DefaultMarshaler")
		add(AMQPQuorumMarshaler, hasDefaultMarshaler && queueArgument(r, "x-queue-type").String() == "quorum")
		add(AMQPRecovery, recoversChannels(r))

	case "kafka.Publisher":
		acks := r.int("config.OverwriteSaramaConfig.Producer.RequiredAcks")
		add(KafkaLeaderAcks, acks != kafkaWaitForAll)

	case "kafka.Subscriber":
		initialOffset := r.int("config.OverwriteSaramaConfig.Consumer.Offsets.Initial")
		add(KafkaNewestOffset, initialOffset == kafkaOffsetNewest)

	case "nats.Publisher", "nats.Subscriber":
		// Core NATS is NATS without JetStream. It neither stores nor redelivers messages.
		core := r.bool("config.JetStream.Disabled")
		add(NATSCore, core)

		if !core && name == "nats.Subscriber" {
			options := r.fieldOfKind("config.JetStream.SubscribeOptions", reflect.Slice)
			add(NATSAutoAck, !hasManualAck(options))
		}

		connField := "conn"
		if !core {
			connField = "conn.conn" // with JetStream, a wrapper holds the *nats.Conn
		}
		add(NATSReconnectLimit, limitsReconnects(r, connField))

	case "jetstream.Publisher", "jetstream.Subscriber":
		add(NATSReconnectLimit, limitsReconnects(r, "nc"))

	case "redisstream.Subscriber":
		add(RedisNoGroup, r.string("config.ConsumerGroup") == "")
	}

	return found, errs
}

// hasManualAck reports whether a []nats.SubOpt has nats.ManualAck(). That option is a closure, so only
// its function name identifies it. The name contains "ManualAck" even after inlining.
func hasManualAck(options reflect.Value) bool {
	if !options.IsValid() {
		return false
	}

	for i := range options.Len() {
		option := indirect(options.Index(i))
		if option.Kind() != reflect.Func {
			continue
		}

		if strings.Contains(runtime.FuncForPC(option.Pointer()).Name(), ".ManualAck.") {
			return true
		}
	}

	return false
}

// limitsReconnects reports whether the *nats.Conn in the field connField eventually stops reconnecting.
//
// A negative MaxReconnect means no limit.
func limitsReconnects(r *fieldReader, connField string) bool {
	return r.int(connField+".Opts.MaxReconnect") >= 0 || !r.bool(connField+".Opts.AllowReconnect")
}
