package middleware

import (
	"context"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/telemetry"
)

// Seer is what [Seen] needs of an inbox. The stores of package inboxstore fit.
type Seer interface {
	// Seen looks, outside of any transaction, whether a message is handled already. False says
	// nothing.
	Seen(ctx context.Context, key inbox.Key) (bool, error)
}

// Seen skips a delivery that the broker has marked as a redelivery, if it is a duplicate, at the
// cost of one round trip where [Inbox] would need a whole transaction. It belongs outside
// [UnitOfWork]. It decides nothing else: what it does not find, or cannot read, is left to Inbox.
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
