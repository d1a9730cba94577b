package transport

import (
	"reflect"
	"strings"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/internal/unwrap"
)

// TopologyDiffers reports whether a watermill-amqp publisher uses an exchange and a RabbitMQ subscriber
// does not, or the reverse. It ignores the publisher of package rabbitmq, which reports unroutable
// messages. publisher may be nil.
func TopologyDiffers(publisher message.Publisher, subscribers ...message.Subscriber) bool {
	layers, _ := foreignLayers(subscribers)
	published := exchangeType(unwrap.Layers(publisher), "/watermill-amqp/", "config")
	consumed := exchangeType(layers, "/watermill-amqp/", "config")
	if !consumed.IsValid() {
		consumed = exchangeType(layers, "/watermill-inbox/router/rabbitmq", "cfg")
	}
	return published.IsValid() && consumed.IsValid() && published.IsZero() != consumed.IsZero()
}

// exchangeType returns Exchange.Type from the field config of the first layer in module, or the zero Value.
func exchangeType[T any](layers []T, module, config string) reflect.Value {
	for _, layer := range layers {
		if v := reflect.Indirect(reflect.ValueOf(layer)); strings.Contains(v.Type().PkgPath(), module) {
			return field(v, config, "Exchange", "Type")
		}
	}
	return reflect.Value{}
}
