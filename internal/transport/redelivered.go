package transport

import "github.com/ThreeDotsLabs/watermill/message"

// RedeliveredKey is the metadata key with which watermill-amqp/v3 marks a redelivery.
const RedeliveredKey = "_watermill_amqp_redelivered"

// IsMarkedRedelivered reports whether msg has [RedeliveredKey] set. The key survives republishing,
// so the result is only a hint.
func IsMarkedRedelivered(msg *message.Message) bool { return msg.Metadata[RedeliveredKey] == "true" }

// MarkRedelivered sets or removes [RedeliveredKey] in the metadata of msg.
func MarkRedelivered(msg *message.Message, redelivered bool) {
	delete(msg.Metadata, RedeliveredKey)
	if redelivered && msg.Metadata != nil {
		msg.Metadata[RedeliveredKey] = "true"
	}
}
