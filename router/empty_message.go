package router

import (
	"github.com/ThreeDotsLabs/watermill/message"
)

// watermillAMQP is the subscriber of watermill-amqp, of any release.
const watermillAMQP = "amqp.Subscriber"

// unsent reports whether nobody has sent an empty message. Another subscriber may be a wrapper around Watermill's AMQP subscriber,
// which yields a few of them; one that comes again and again has been sent.
func (s *subscription) unsent(msg *message.Message) bool {
	name := message.SubscriberNameFromCtx(msg.Context())
	_, known := keepsOrder[name]
	if _, kept := s.binding.storedKey(msg); kept || known && name != watermillAMQP || s.binding.hasID(msg) {
		return false
	}
	return !s.phantoms.Sent(name)
}

// hasID reports whether the application has an id for a message.
func (b *binding) hasID(msg *message.Message) (named bool) {
	defer func() { _ = recover() }() // next to the handler a panic is an error
	return b.cfg.MessageID != nil && b.cfg.MessageID(msg) != ""
}
