package transport

import "github.com/ThreeDotsLabs/watermill/message"

// RedeliveredKey is the metadata key with which watermill-amqp/v3 marks a redelivery.
const RedeliveredKey = "_watermill_amqp_redelivered"

// IsMarkedRedelivered reports whether msg has the mark. The mark survives republishing, so it is only a hint.
func IsMarkedRedelivered(msg *message.Message) bool { return msg.Metadata[RedeliveredKey] == "true" }

// MarkRedelivered sets or removes the mark.
func MarkRedelivered(msg *message.Message, redelivered bool) {
	delete(msg.Metadata, RedeliveredKey)
	if redelivered && msg.Metadata != nil {
		msg.Metadata[RedeliveredKey] = "true"
	}
}
