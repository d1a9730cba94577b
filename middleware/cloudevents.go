package middleware

import (
	"strings"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
)

// cloudEventPrefixes lists the header prefixes of CloudEvents attributes: "ce-" for HTTP and NATS, "ce_"
// for Kafka, and the other two for AMQP.
var cloudEventPrefixes = []string{"ce-", "ce_", "cloudEvents:", "cloudEvents_"}

// CloudEventID is an [InboxConfig.MessageID] function for CloudEvents in binary mode. It combines the
// event's source and id attributes, such as the headers ce-source and ce-id, because an event ID is
// unique only within its source.
//
// It reads only the metadata. For any other message, including a CloudEvent in structured mode, it
// returns the UUID. See docs/cloudevents.md.
func CloudEventID(msg *message.Message) string {
	for _, prefix := range cloudEventPrefixes {
		if id := headerIgnoringCase(msg, prefix+"id"); id != "" {
			return rowformat.CloudEventID(headerIgnoringCase(msg, prefix+"source"), id)
		}
	}
	return msg.UUID
}

// headerIgnoringCase returns a metadata value, ignoring the case of name. Go's HTTP server, for example,
// changes ce-id to Ce-Id.
func headerIgnoringCase(msg *message.Message, name string) string {
	if value := msg.Metadata[name]; value != "" {
		return value
	}

	for key, value := range msg.Metadata {
		if strings.EqualFold(key, name) {
			return value
		}
	}

	return ""
}
