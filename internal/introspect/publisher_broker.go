package introspect

// brokerKinds names the kind of broker that a package's publishers and subscribers use. Two packages have one kind if a
// message that one publishes can reach a subscriber of the other. HTTP is missing, because a request can lead anywhere.
var brokerKinds = map[string]string{
	amqpPackage:     "AMQP",
	rabbitMQPackage: "AMQP",

	kafkaPackage:       "Kafka",
	nativeKafkaPackage: "Kafka",

	"watermill-amazonsqs/sns": "AWS",
	"watermill-amazonsqs/sqs": "AWS",
	"watermill-aws/sns":       "AWS",
	"watermill-aws/sqs":       "AWS",

	"watermill-nats/pkg/jetstream": "NATS",
	"watermill-nats/pkg/nats":      "NATS",

	sqlPackage:                              "SQL",
	"watermill-googlecloud/pkg/googlecloud": "Google Cloud",
	"watermill-redisstream/pkg/redisstream": "Redis",
	"watermill/pubsub/gochannel":            "GoChannel",
}

// BrokersDiffer reports whether a publisher and a subscriber, without their wrappers, are both recognized, and belong to
// different kinds of broker.
func BrokersDiffer(publisher, subscriber any) bool {
	to := brokerKind(publisher)
	from := brokerKind(subscriber)
	return to != "" && from != "" && to != from
}

// brokerKind returns the entry of [brokerKinds] for the type of v, or "".
func brokerKind(v any) string {
	if TransportName(v) == "gochannel.FanOut" { // it relays the messages of any broker
		return ""
	}

	t := TypeOf(v)
	for path, kind := range brokerKinds {
		if t.In(path) {
			return kind
		}
	}
	return ""
}
