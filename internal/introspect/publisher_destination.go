package introspect

import (
	"reflect"
	"slices"
)

// With an outbox, the forwarder's publisher sends a handler's messages, even if the handler was given another
// publisher. The router uses this file to find out whether that substitution changes where or how the messages are
// sent.

// PublishersDiffer reports whether two publishers, without their wrappers, may send the messages of topic to different
// places or in different formats. Publishers of different types always differ. Within one type, it compares the
// settings for RabbitMQ and Kafka, the identity for GoChannel and functions, and otherwise the fields. Unreadable
// settings count as a difference.
func PublishersDiffer(a, b any, topic string) bool {
	if Identical(a, b) {
		return false
	}
	if !SameType(a, b) {
		return true
	}
	if TransportName(a) == "gochannel.GoChannel" { // each instance is a separate in-memory broker
		return true
	}
	if reflect.Indirect(reflect.ValueOf(a)).Kind() != reflect.Struct { // a function or channel can lead anywhere
		return true
	}

	first, errFirst := destinationSettings(a, topic)
	second, errSecond := destinationSettings(b, topic)
	if errFirst != nil || errSecond != nil {
		return true
	}

	if first == nil {
		return !sameFieldsAndClients(a, b)
	}
	return !sameSettings(first, second)
}

// sameFieldsAndClients reports whether two publishers of one struct type have equal fields, apart from their loggers.
// A field that holds a pointer or a channel is a client, and must be identical: two pools can look alike, and still
// lead to different databases.
func sameFieldsAndClients(a, b any) bool {
	// Watermill's publishers have locks and channels only in order to close. A custom publisher with a lock may itself
	// be the destination, or be changing its fields.
	isWatermills := TransportName(a) != ""
	if !isWatermills && hasMutex(reflect.Indirect(reflect.ValueOf(a)).Type()) {
		return false
	}

	fieldsB := structFields(b)
	for i, field := range structFields(a) {
		t := typeOf(field.Type())
		isLogger := t.Is("watermill", "LoggerAdapter") || t.Is("log/slog", "Logger")
		servesClose := isWatermills && (t.Package == "sync" || field.Kind() == reflect.Chan)
		if !isLogger && !servesClose && !sameField(field, fieldsB[i]) {
			return false
		}
	}

	return true
}

// sameField compares two values of one field, a client by its identity.
func sameField(a, b reflect.Value) bool {
	value := a
	if a.Kind() == reflect.Interface {
		value = a.Elem()
	}

	if isClient := value.Kind() == reflect.Pointer || value.Kind() == reflect.Chan; isClient {
		return a.Equal(b)
	}
	return comparison{}.same(a, b, 0)
}

// destinationSettings returns the settings that decide where and how a publisher sends the messages of topic, or nil
// for a publisher of another transport than RabbitMQ or Kafka. The settings can contain a password, so they must not be
// logged.
//
// The result is only compared with that of another publisher of the same type, so its elements have no labels. The
// function calls the configured functions that derive the exchange and the routing key from topic.
func destinationSettings(publisher any, topic string) (settings []any, err error) {
	defer recoverAsUnreadable(&err, publisher)

	r := newFieldReader(publisher)

	// Watermill's publishers hold their settings in the field config, and this library's in cfg.
	config := "config"
	if r.rootType.In(rabbitMQPackage) || r.rootType.In(nativeKafkaPackage) {
		config = "cfg"
	}

	switch {
	case r.rootType.Is(amqpPackage, "Publisher"), r.rootType.Is(rabbitMQPackage, "Publisher"):
		settings = []any{
			r.string(config + ".Connection.AmqpURI"),
			r.string(config + ".Connection.AmqpConfig.Vhost"),
		}
		// Only this library's publisher has this setting, which decides whether a message that reaches no queue is an
		// error.
		if r.rootType.In(rabbitMQPackage) {
			settings = append(settings, r.bool(config+".AllowUnroutable"))
		}

		for _, field := range []string{".Exchange.GenerateName", ".Publish.GenerateRoutingKey"} {
			if generate := fieldAs[func(string) string](r, config+field); generate != nil {
				settings = append(settings, generate(topic))
			}
		}

	case r.rootType.Is(kafkaPackage, "Publisher"), r.rootType.Is(nativeKafkaPackage, "Publisher"):
		// The order of the brokers does not change the cluster.
		brokers := fieldAs[[]string](r, config+".Brokers")
		settings = []any{slices.Sorted(slices.Values(brokers))}

	default:
		return nil, nil
	}

	settings = append(settings, configuredMarshaler(r, config+".Marshaler"))
	return settings, r.err
}

// configuredMarshaler returns the marshaler at path, without the type in which package rabbitmq wraps it.
func configuredMarshaler(r *fieldReader, path string) any {
	marshaler := fieldAs[any](r, path)
	if TypeOf(marshaler).Is(rabbitMQPackage, "tolerant") {
		return structFields(marshaler)[0].Interface() // it embeds the configured marshaler first
	}
	return marshaler
}
