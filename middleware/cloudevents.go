package middleware

import (
	"strings"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/internal/rowformat"
)

// cloudEvents are the prefixes of a CloudEvent's attributes in the headers of HTTP and NATS, of Kafka, and of AMQP.
var cloudEvents = []string{"ce-", "ce_", "cloudEvents:", "cloudEvents_"}

// CloudEventID is an [InboxConfig.MessageID] for CloudEvents in binary mode: source and id, such as ce-source and ce-id, which identify an
// event together. Two sources may count from 1 each. A message that is no CloudEvent has its UUID.
func CloudEventID(msg *message.Message) string {
	for _, prefix := range cloudEvents {
		if id := header(msg, prefix+"id"); id != "" {
			return rowformat.CloudEventID(header(msg, prefix+"source"), id)
		}
	}
	return msg.UUID
}

// header gives metadata that came as a header: Go's HTTP server, for one, writes Ce-Id.
func header(msg *message.Message, name string) string {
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
