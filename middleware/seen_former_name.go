package middleware

import (
	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/internal/telemetry"
)

// SeenFormerly returns a middleware that skips messages that the consumer processed under a former
// name. store must look messages up under that name. Only messages for which look returns true are
// checked.
//
// Unlike [Seen], this check is required for correctness. If the lookup fails, the delivery is held
// and the lookup is retried, until the delivery's context is canceled or closing is closed.
func SeenFormerly(store Seer, cfg InboxConfig, look func(*message.Message) bool, closing <-chan struct{}) message.HandlerMiddleware {
	cfg.setDefaults()
	metrics := telemetry.NewInbox(cfg.MeterProvider)
	return func(next message.HandlerFunc) message.HandlerFunc {
		return func(msg *message.Message) ([]*message.Message, error) {
			ctx, key := msg.Context(), keyOf(msg, cfg)
			if err := canceledRerun(msg); err != nil {
				return nil, err
			}
			if key.Validate() != nil || !look(msg) {
				return next(msg)
			}
			seen := false
			err := retryLookup(ctx, closing, func(err error) {
				logFormerNameLookupFailed.Log(cfg.Logger, err, fields(key))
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
