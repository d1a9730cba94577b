package router

import "github.com/watermill-inbox/watermill-inbox/internal/logline"

var logOrderingKeyChanged = logline.Risk{
	Event:   "ordering_key_changed",
	Message: "WARNING: ordering key changed after delivery",
	Detail:  "The subscriber orders messages before wrappers and subscriber decorators run. OrderingKey returned a different key afterward, so messages with that key can run out of order.",
	Remedy:  "Derive the key from the message as the marshaler returns it, or set InFlight to 1.",
}
