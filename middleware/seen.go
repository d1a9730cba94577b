package middleware

import (
	"context"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/telemetry"
)

// Seer checks for duplicates without a transaction, for [Seen] and [SeenFormerly]. The stores of
// package inboxstore implement it.
type Seer interface {
	// Seen reports whether the message is known to be a duplicate. It reads outside any
	// transaction, so false does not prove that the message is new.
	Seen(ctx context.Context, key inbox.Key) (bool, error)
}

// Seen returns a middleware that skips redelivered duplicates with one database round trip, where
// [Inbox] needs a whole transaction. It checks only messages for which redelivered returns true.
// Place it outside [UnitOfWork].
//
// Seen is only an optimization. If the lookup fails or finds nothing, the message continues to
// Inbox.
func Seen(store Seer, cfg InboxConfig, redelivered func(*message.Message) bool) message.HandlerMiddleware {
	cfg.setDefaults()
	metrics := telemetry.NewInbox(cfg.MeterProvider)
	return func(next message.HandlerFunc) message.HandlerFunc {
		return func(msg *message.Message) ([]*message.Message, error) {
			if !redelivered(msg) {
				return next(msg)
			}
			key := keyOf(msg, cfg)
			ctx, firsts := inbox.WithFirsts(msg.Context())
			if seen, err := store.Seen(ctx, key); err != nil || !seen {
				return next(msg)
			}
			skip(msg, metrics, key, firsts, cfg.Logger)
			return nil, nil
		}
	}
}
