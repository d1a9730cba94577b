package delivery

import "github.com/ThreeDotsLabs/watermill/message"

// IsAcked reports whether msg is acked. A later call of its Nack method has no effect.
func IsAcked(msg *message.Message) bool {
	select {
	case <-msg.Acked():
		return true
	default:
		return false
	}
}
