package transport

import (
	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/internal/base/telemetry"
	"github.com/watermill-inbox/watermill-inbox/internal/base/unwrap"
)

// PublisherSystem returns the span attribute messaging.system for a publisher, which may be wrapped.
func PublisherSystem(publisher message.Publisher) string {
	var names []string
	for _, layer := range unwrap.Layers(publisher) {
		names = append(names, telemetry.TypeName(layer))
	}
	return telemetry.System(names...)
}
