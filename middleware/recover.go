package middleware

import (
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/ThreeDotsLabs/watermill/message/router/middleware"
)

// Recover is a middleware that converts a panic into an error, so that the message is retried and
// dead-lettered like any other failure. Place it outside [UnitOfWork], which rolls back as the
// panic unwinds.
func Recover(next message.HandlerFunc) message.HandlerFunc {
	next = middleware.Recoverer(next)
	return func(msg *message.Message) ([]*message.Message, error) {
		ctx := msg.Context()
		produced, err := next(msg)
		msg.SetContext(ctx) // a panic can keep a middleware from restoring the context
		return produced, err
	}
}
