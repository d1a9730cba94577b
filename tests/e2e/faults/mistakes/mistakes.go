// Package mistakes has consumers as they are written by people who have no inbox, or use it in the
// wrong place. A checker that finds nothing wrong with them is broken.
package mistakes

import (
	"context"
	"errors"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
)

// Handle does the work of a message in the transaction that ctx carries.
type Handle func(ctx context.Context, msg *message.Message) error

// RecordedBefore writes the inbox row first, in a transaction of its own: a fault after it loses the
// effect.
func RecordedBefore(store *inboxstore.Store, consumer string, handle Handle) message.NoPublishHandlerFunc {
	return func(msg *message.Message) error {
		outcome, err := record(store, consumer, msg, nil)
		if err != nil || outcome == inbox.Duplicate {
			return err
		}
		return store.UnitOfWork().Do(msg.Context(), func(ctx context.Context) error { return handle(ctx, msg) })
	}
}

// RecordedAfter writes the inbox row last, in a transaction of its own: a fault before it doubles the
// effect.
func RecordedAfter(store *inboxstore.Store, consumer string, handle Handle) message.NoPublishHandlerFunc {
	return func(msg *message.Message) error {
		outcome, err := record(store, consumer, msg, errLooked)
		if outcome == inbox.Duplicate {
			return nil
		}
		if !errors.Is(err, errLooked) {
			return err
		}
		err = store.UnitOfWork().Do(msg.Context(), func(ctx context.Context) error { return handle(ctx, msg) })
		if err == nil {
			_, err = record(store, consumer, msg, nil)
		}
		return err
	}
}

// PublishedBeforeCommit is right but for a handle that publishes by itself: while the transaction is
// open, so it may publish twice, and before, or without, what it speaks of.
func PublishedBeforeCommit(store *inboxstore.Store, consumer string, handle Handle) message.NoPublishHandlerFunc {
	return func(msg *message.Message) error {
		return store.UnitOfWork().Do(msg.Context(), func(ctx context.Context) error {
			outcome, err := store.TryBegin(ctx, inbox.Key{Consumer: consumer, MessageID: msg.UUID})
			if err != nil || outcome == inbox.Duplicate {
				return err
			}
			return handle(ctx, msg)
		})
	}
}

var errLooked = errors.New("only looking")

// record writes the inbox row in a transaction of its own, which has nothing to do with the delivery,
// unless end says to roll it back.
func record(store *inboxstore.Store, consumer string, msg *message.Message, end error) (outcome inbox.Outcome, err error) {
	err = store.UnitOfWork().Do(context.Background(), func(ctx context.Context) error {
		outcome, err = store.TryBegin(ctx, inbox.Key{Consumer: consumer, MessageID: msg.UUID})
		return errors.Join(err, end)
	})
	return outcome, err
}

// Forgetful is an inbox that says of a failed message that it is kept, and keeps nothing: acknowledged, it is lost.
type Forgetful struct{ *inboxstore.Store }

// Postpone does nothing.
func (Forgetful) Postpone(context.Context, inbox.Postponed, func(int) time.Duration) (int, time.Duration, error) {
	return 1, time.Second, nil
}
