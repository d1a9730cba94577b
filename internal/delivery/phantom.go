package delivery

import "github.com/ThreeDotsLabs/watermill/message"

// IsPhantom reports whether the UUID, payload and metadata of msg are all empty. A closing AMQP
// channel yields such messages. A real message, such as a Kafka tombstone without headers, can be
// empty too.
func IsPhantom(msg *message.Message) bool {
	return msg.UUID == "" && len(msg.Payload) == 0 && len(msg.Metadata) == 0
}
