package telemetry

import (
	"cmp"
	"fmt"
	"strings"
)

// systems maps package names to the well-known values of OpenTelemetry's messaging.system.
//
// # Messaging system
//
// The span attribute "messaging.system" is rabbitmq, kafka, aws_sqs, aws.sns or gcp_pubsub. For
// other brokers, it is the package name of the publisher or subscriber, such as nats. For "deliver",
// it is watermill_inbox.
var systems = map[string]string{
	"amqp": "rabbitmq", "rabbitmq": "rabbitmq", "kafka": SystemKafka,
	"sqs": "aws_sqs", "sns": "aws.sns", "googlecloud": "gcp_pubsub",
	// The conventions have no values for these transports.
	"nats": "nats", "jetstream": "jetstream", "redisstream": "redisstream", "sql": "sql",
}

// System returns the messaging.system attribute for a subscriber or publisher. layers holds the [Component] names
// of that value and of the values that it wraps, outermost first, such as "amqp.Subscriber". The first layer from a
// known transport decides. If there is none, System returns the package name of the outermost layer.
func System(layers ...string) (system string) {
	for _, layer := range layers {
		name, _, _ := strings.Cut(layer, ".")
		if known, ok := systems[name]; ok {
			return known
		}
		system = cmp.Or(system, name)
	}
	return system
}

// Component returns the name that Watermill uses for a subscriber or publisher in message contexts.
func Component(v any) string {
	if s, ok := v.(fmt.Stringer); ok {
		return s.String()
	}
	return TypeName(v)
}

// TypeName returns the name of v's type. Unlike [Component], it ignores a String method, whose
// result could contain a password.
func TypeName(v any) string { return strings.TrimLeft(fmt.Sprintf("%T", v), "*") }
