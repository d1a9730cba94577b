package middleware

import (
	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
)

// reported wraps next, the middleware that commits the handler's work, and records in the
// [delivery.Delivery] whether it succeeded. Outer middlewares read that record instead of the
// returned error, which the application's middlewares can replace or drop.
func reported(next message.HandlerFunc) message.HandlerFunc {
	return func(msg *message.Message) (produced []*message.Message, err error) {
		d := delivery.Of(msg)
		if d == nil {
			return next(msg)
		}
		d.Report(delivery.Unknown, nil)
		err = errUnfinished
		defer func() { d.Leave(err) }()
		return next(msg)
	}
}
