package middleware

import (
	"context"
	"errors"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
)

// logFailures writes a line for each failure, which names the message. It leaves out what is not the message's fault, and handlers that were
// interrupted because their delivery was cancelled.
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
