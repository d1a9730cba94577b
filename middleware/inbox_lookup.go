package middleware

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/storeapi"
	"github.com/watermill-inbox/watermill-inbox/internal/observe/telemetry"
	"github.com/watermill-inbox/watermill-inbox/internal/timeutil"
)

// Seer checks for duplicates without a transaction, for [Seen]. The stores of package inboxstore
// implement it. A wrapper must embed one of them, or this interface.
type Seer interface{ storeapi.SealedDedup }

// Seen returns a middleware that skips redelivered duplicates with one database round trip, where
// [Inbox] needs a whole transaction. It checks only messages for which redelivered returns true.
// Place it outside [UnitOfWork].
//
// Seen is only an optimization. If the lookup fails or finds nothing, the message continues to
// Inbox.
func Seen(store Seer, cfg InboxConfig, redelivered func(*message.Message) bool) message.HandlerMiddleware {
	protocol := storeapi.DedupOf(store)
	cfg.setDefaults()
	metrics := telemetry.NewInbox(cfg.MeterProvider)
	return func(next message.HandlerFunc) message.HandlerFunc {
		return func(msg *message.Message) ([]*message.Message, error) {
			if !redelivered(msg) {
				return next(msg)
			}

			key, err := recordFinalKey(msg, cfg)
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

			return nil, reportDuplicate(msg, metrics, key, firsts, cfg.Logger)
		}
	}
}

// formerLookup reports whether a message was processed under its consumer's former name.
type formerLookup = func(context.Context, inbox.Key, *delivery.Firsts) (bool, error)

// seenFormerly returns a middleware that skips messages that the consumer processed under a former name.
//
// Unlike [Seen], this check is required for correctness. If the lookup fails, the delivery is held
// and the lookup is retried, until the delivery's context is canceled or closing is closed.
func seenFormerly(lookUpFormer formerLookup, cfg InboxConfig, closing <-chan struct{}) message.HandlerMiddleware {
	cfg.setDefaults()
	metrics := telemetry.NewInbox(cfg.MeterProvider)
	return func(next message.HandlerFunc) message.HandlerFunc {
		return func(msg *message.Message) ([]*message.Message, error) {
			ctx := msg.Context()
			key, err := recordFinalKey(msg, cfg)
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
				logFormerNameLookupFailed.LogRepeating(cfg.Logger, err, keyFields(key))
			}
			if err := retryLookup(ctx, closing, logError, lookUp); err != nil {
				return nil, err
			}

			if seen {
				return nil, reportDuplicate(msg, metrics, key, firsts, cfg.Logger)
			}
			return next(msg)
		}
	}
}

// retryLookup calls lookUp with backoff until it succeeds, and passes its errors to logError. If ctx is canceled or
// closing is closed first, it returns [inbox.ErrInterrupted], so that the delivery counts as no attempt.
func retryLookup(ctx context.Context, closing <-chan struct{}, logError func(error), lookUp func() error) error {
	const (
		firstDelay = time.Second
		maxDelay   = 10 * time.Second
	)

	delays := timeutil.Backoff(firstDelay, maxDelay)
	for {
		err := lookUp()
		if err == nil {
			return nil
		}

		if !errors.Is(ctx.Err(), context.Canceled) { // a canceled delivery is not a database failure
			logError(err)
		}
		if !timeutil.Sleep(ctx, delays.NextBackOff(), closing) {
			return fmt.Errorf("%w: %w", inbox.ErrInterrupted, err)
		}
	}
}
