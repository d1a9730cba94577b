package middleware

import (
	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
)

// reported wraps a layer that commits the handler's work, and records its outcome in the delivery.
// The outer layers cannot rely on the returned error, because the application's middlewares can
// replace or drop it.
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
