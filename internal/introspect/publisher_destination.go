package introspect

import "slices"

// PublishersDiffer reports whether two unwrapped publishers are known to send the messages of topic to
// different places or in different formats. It compares only the types of publishers other than those for
// RabbitMQ, Kafka and GoChannel. Unreadable settings count as a difference.
func PublishersDiffer(a, b any, topic string) bool {
	if !SameType(a, b) {
		return true
	}
	if TransportName(a) == "gochannel.GoChannel" { // each instance is a broker
		return !Identical(a, b)
	}
	first, errFirst := destination(a, topic)
	second, errSecond := destination(b, topic)
	return errFirst != nil || errSecond != nil || !slices.Equal(first, second)
}

// destination returns the settings that decide where and how a publisher sends the messages of topic. They
// can contain a password.
func destination(publisher any, topic string) (settings []string, err error) {
	defer recoverAs(&err, publisher)
	r, config := read(publisher), "config"
	if r.of.In(rabbitMQPackage) || r.of.In(nativeKafkaPackage) {
		config = "cfg"
	}
	switch {
	case r.of.Is(amqpPackage, "Publisher"), r.of.Is(rabbitMQPackage, "Publisher"):
		settings = []string{r.string(config + ".Connection.AmqpURI")}
		for _, field := range []string{".Exchange.GenerateName", ".Publish.GenerateRoutingKey"} {
			if generate := fieldAs[func(string) string](r, config+field); generate != nil {
				settings = append(settings, generate(topic))
			}
		}
	case r.of.Is(kafkaPackage, "Publisher"), r.of.Is(nativeKafkaPackage, "Publisher"):
		settings = slices.Sorted(slices.Values(fieldAs[[]string](r, config+".Brokers")))
	default:
		return nil, nil
	}
	marshaler := r.typeAt(config + ".Marshaler")
	return append(settings, marshaler.Package, marshaler.Name), r.err
}

const nativeKafkaPackage = "watermill-inbox/router/kafka"
