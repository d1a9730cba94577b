package middleware

import (
	"context"
	"errors"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/logline"
)

// logFailures returns a middleware that logs each failure with the message's UUID. It ignores
// transient errors (see [inbox.Transient]) and errors caused by the cancellation of the delivery.
func logFailures(cfg InboxConfig, logger watermill.LoggerAdapter, write func(watermill.LoggerAdapter, error, watermill.LogFields)) message.HandlerMiddleware {
	return func(next message.HandlerFunc) message.HandlerFunc {
		return func(msg *message.Message) ([]*message.Message, error) {
			ctx := msg.Context()
			produced, err := next(msg)
			interrupted := errors.Is(ctx.Err(), context.Canceled) && errors.Is(err, context.Canceled)
			if err != nil && !inbox.Transient(err) && !interrupted {
				write(logger, err, watermill.LogFields{
					"message_uuid": inbox.Clean(msg.UUID, inbox.MaxID), "consumer": cfg.Consumer(msg), "topic": message.SubscribeTopicFromCtx(ctx),
				})
			}
			return produced, err
		}
	}
}

// info adapts an info line for logFailures, by moving the error into a field.
func info(line logline.Info) func(watermill.LoggerAdapter, error, watermill.LogFields) {
	return func(logger watermill.LoggerAdapter, err error, fields watermill.LogFields) {
		line.Log(logger, fields.Add(watermill.LogFields{"error": err.Error()}))
	}
}
