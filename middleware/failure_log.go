package middleware

import (
	"context"
	"errors"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
)

// logFailures returns a middleware that logs each failure with the message's UUID. It ignores
// transient errors (see [inbox.Transient]) and errors caused by the cancellation of the delivery.
func logFailures(cfg InboxConfig, write func(string, error, watermill.LogFields), text string) message.HandlerMiddleware {
	return func(next message.HandlerFunc) message.HandlerFunc {
		return func(msg *message.Message) ([]*message.Message, error) {
			ctx := msg.Context()
			produced, err := next(msg)
			interrupted := errors.Is(ctx.Err(), context.Canceled) && errors.Is(err, context.Canceled)
			if err != nil && !inbox.Transient(err) && !interrupted {
				write(text, err, watermill.LogFields{
					"message_uuid": inbox.Clean(msg.UUID, inbox.MaxID), "consumer": cfg.Consumer(msg), "topic": message.SubscribeTopicFromCtx(ctx),
				})
			}
			return produced, err
		}
	}
}

func info(logger watermill.LoggerAdapter) func(string, error, watermill.LogFields) {
	return func(text string, err error, fields watermill.LogFields) {
		logger.Info(text, fields.Add(watermill.LogFields{"error": err.Error()}))
	}
}
