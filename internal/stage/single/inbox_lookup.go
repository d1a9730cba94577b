package single

import (
	"context"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/dedupapi"
	"github.com/watermill-inbox/watermill-inbox/internal/observe/telemetry"
	"github.com/watermill-inbox/watermill-inbox/internal/stage/failure"
	"github.com/watermill-inbox/watermill-inbox/internal/stage/inboxkey"
)

// Seen returns the stage that skips a duplicate with one query, where [Inbox] needs a transaction. It checks only
// messages for which redelivered returns true. If the lookup fails or finds nothing, the message continues.
func Seen(store dedupapi.Sealed, cfg inboxkey.Config, redelivered func(*message.Message) bool) message.HandlerMiddleware {
	protocol := dedupapi.Of(store)
	cfg.SetDefaults()
	metrics := telemetry.NewInbox(cfg.MeterProvider)
	return func(next message.HandlerFunc) message.HandlerFunc {
		return func(msg *message.Message) ([]*message.Message, error) {
			if !redelivered(msg) {
				return next(msg)
			}

			key, err := inboxkey.RecordFinal(msg, cfg)
			if err != nil {
				return nil, err
			}

			// The store records in firsts which earlier message this one duplicates.
			firsts := new(delivery.Firsts)
			seen, err := protocol.Seen(msg.Context(), key, firsts)
			if err != nil {
				return next(msg) // Inbox repeats the check in the transaction
			}
			if !seen {
				return next(msg)
			}

			return nil, inboxkey.ReportDuplicate(msg, metrics, key, firsts, cfg.Logger)
		}
	}
}

// SeenFormerly returns a middleware that skips messages that the consumer processed under a former name.
//
// Unlike [Seen], this check is required for correctness. If the lookup fails, the delivery is held
// and the lookup is retried, until the delivery's context is canceled or closing is closed.
func SeenFormerly(
	lookUpFormer func(context.Context, inbox.Key, *delivery.Firsts) (processed bool, err error),
	cfg inboxkey.Config,
	closing <-chan struct{},
) message.HandlerMiddleware {
	cfg.SetDefaults()
	metrics := telemetry.NewInbox(cfg.MeterProvider)
	return func(next message.HandlerFunc) message.HandlerFunc {
		return func(msg *message.Message) ([]*message.Message, error) {
			ctx := msg.Context()
			key, err := inboxkey.RecordFinal(msg, cfg)
			if err != nil {
				return nil, err
			}

			// A middleware can rerun a failed handler with a canceled context, as Watermill's Retry does around
			// Timeout. The lookup would then fail as an interruption, which counts no attempt, and the message would be
			// redelivered indefinitely. earlierErrorIfCanceled returns the handler's earlier error instead.
			if err := earlierErrorIfCanceled(msg); err != nil {
				return nil, err
			}

			// An invalid key cannot have been processed, and a later stage rejects it.
			if key.Validate() != nil {
				return next(msg)
			}

			seen := false
			firsts := new(delivery.Firsts)
			lookUp := func() (err error) {
				seen, err = lookUpFormer(ctx, key, firsts)
				return err
			}
			logError := func(err error) {
				logFormerNameLookupFailed.LogRepeating(cfg.Logger, err, inboxkey.LogFields(key))
			}
			if err := failure.RetryLookup(ctx, closing, logError, lookUp); err != nil {
				return nil, err
			}

			if seen {
				return nil, inboxkey.ReportDuplicate(msg, metrics, key, firsts, cfg.Logger)
			}
			return next(msg)
		}
	}
}
