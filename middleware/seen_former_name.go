package middleware

import (
	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/internal/telemetry"
)

// SeenFormerly skips what a consumer has handled under another name that it had, which the store looks up, as far as look says so. It is
// no hint, as [Seen] is: while the store cannot tell the delivery is held, until it ends or closing is closed.
func SeenFormerly(store Seer, cfg InboxConfig, look func(*message.Message) bool, closing <-chan struct{}) message.HandlerMiddleware {
	cfg.setDefaults()
	metrics := telemetry.NewInbox(cfg.MeterProvider)
	return func(next message.HandlerFunc) message.HandlerFunc {
		return func(msg *message.Message) ([]*message.Message, error) {
			ctx, key := msg.Context(), keyOf(msg, cfg)
			if key.Validate() != nil || !look(msg) {
				return next(msg)
			}
			seen := false
			err := retryLookup(ctx, closing, func(err error) {
				cfg.Logger.Error("Nobody can tell whether the message was handled under the consumer's former name, the delivery is held", err, fields(key))
			}, func() (err error) {
				seen, err = store.Seen(ctx, key)
				return err
			})
			switch {
			case err != nil:
				return nil, err
			case seen:
				skip(msg, metrics, key, nil, cfg.Logger)
				return nil, nil
			}
			return next(msg)
		}
	}
}
