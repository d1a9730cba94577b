package accept

import (
	"maps"
	"slices"
	"strings"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/ThreeDotsLabs/watermill/message/router/middleware"
	"go.opentelemetry.io/otel"

	"github.com/watermill-inbox/watermill-inbox/internal/broker"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
)

// This file compares the metadata of an intake's message with that of a stored message.

// hasSameMetadata reports whether two messages have the same metadata. It ignores the entries that
// a redelivery, a dead-letter topic or the append has added.
func hasSameMetadata(msg, stored *message.Message) bool {
	newMetadata := broker.StableMetadata(msg.Metadata)
	storedMetadata := broker.StableMetadata(stored.Metadata)

	// The append adds a correlation ID and a trace context if the message lacks them, so such an entry is compared
	// only if msg has it. If either message has passed a dead-letter topic, these entries are never compared.
	tracing := append([]string{delivery.CorrelationKey}, otel.GetTextMapPropagator().Fields()...)
	deadLetter := isDeadLetter(msg) || isDeadLetter(stored)
	wasAdded := func(key, _ string) bool {
		if slices.Contains(tracing, key) {
			return deadLetter || msg.Metadata[key] == ""
		}
		addedByDeadLettering := strings.HasSuffix(key, "_poisoned") ||
			strings.HasPrefix(key, "_watermill") ||
			strings.HasPrefix(key, "amqp.")
		return deadLetter && addedByDeadLettering
	}

	maps.DeleteFunc(newMetadata, wasAdded)
	maps.DeleteFunc(storedMetadata, wasAdded)

	return maps.Equal(newMetadata, storedMetadata)
}

// hasMetadata reports whether msg has all of the entries.
func hasMetadata(msg *message.Message, entries message.Metadata) bool {
	for key, value := range entries {
		if msg.Metadata[key] != value {
			return false
		}
	}
	return true
}

// isDeadLetter reports whether msg has passed through a dead-letter topic.
func isDeadLetter(msg *message.Message) bool { return msg.Metadata[middleware.PoisonedTopicKey] != "" }
