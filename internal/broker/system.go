package broker

import (
	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/internal/introspect/unwrap"
	"github.com/watermill-inbox/watermill-inbox/internal/observe/telemetry"
)

// PublisherSystem returns the value of the OpenTelemetry span attribute messaging.system, which names the kind of
// broker. A wrapper's type does not show the broker, so the types of the publishers inside it are considered too.
func PublisherSystem(publisher message.Publisher) string {
	var names []string
	for _, layer := range unwrap.Layers(publisher) {
		names = append(names, telemetry.TypeName(layer))
	}
	return telemetry.System(names...)
}
