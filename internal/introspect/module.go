package introspect

import "strings"

// ModulePath is the import path of this module. It is derived from this package's own path, so that a fork behaves the
// same under another path.
var ModulePath = strings.TrimSuffix(TypeOf(Type{}).Package, "/internal/introspect")

// The import paths of this library's transports.
var (
	rabbitMQPackage    = ModulePath + "/router/rabbitmq"
	nativeKafkaPackage = ModulePath + "/router/kafka" // kafkaPackage is Watermill's
)
