// Package mistakes provides deliberately incorrect consumers, modeled on common mistakes with an inbox. A working
// checker must report a violation for each of them.
package mistakes

import (
	"context"
	"errors"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/storeapi"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
)

// Handle processes a message in the transaction that ctx carries.
type Handle func(ctx context.Context, msg *message.Message) error

// RecordedBefore commits the inbox row in a separate transaction before the handler runs. A failure between the two
// commits loses the effect.
func RecordedBefore(store *inboxstore.Store, consumer string, handle Handle) message.NoPublishHandlerFunc {
	return func(msg *message.Message) error {
		outcome, err := record(store, consumer, msg, nil)
		if err != nil || outcome == inbox.Duplicate {
			return err
		}
		return store.UnitOfWork().Do(msg.Context(), func(ctx context.Context) error { return handle(ctx, msg) })
	}
}

// RecordedAfter commits the inbox row in a separate transaction after the handler runs. A failure between the two
// commits duplicates the effect.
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

// PublishedBeforeCommit uses the inbox correctly, but is meant for a handler that publishes directly during the
// transaction. The event may then be published twice, before the commit, or despite a rollback.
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

// record writes the inbox row in a transaction that is independent of the delivery. It rolls back if end is not nil.
func record(store *inboxstore.Store, consumer string, msg *message.Message, end error) (outcome inbox.Outcome, err error) {
	err = store.UnitOfWork().Do(context.Background(), func(ctx context.Context) error {
		outcome, err = store.TryBegin(ctx, inbox.Key{Consumer: consumer, MessageID: msg.UUID})
		return errors.Join(err, end)
	})
	return outcome, err
}

// Forgetful returns an inbox that only pretends to store a failed message, so the message is acknowledged and lost.
func Forgetful(store inboxtest.Store) inboxtest.Store {
	return inboxtest.WithProtocol(store, forgetful{storeapi.InboxOf(store)})
}

type forgetful struct{ storeapi.Inbox }

// Postpone does nothing.
func (forgetful) Postpone(context.Context, delivery.Postponed, func(int) time.Duration, delivery.Details) (int, time.Duration, error) {
	return 1, time.Second, nil
}

// Unfenced is an inbox that lets Consumer complete a message that another process has taken over and processed. A
// leased handler's output then commits twice.
type Unfenced struct {
	*inboxstore.Store
	Consumer string
}

// TryBegin reports a duplicate as fresh.
func (u Unfenced) TryBegin(ctx context.Context, key inbox.Key) (inbox.Outcome, error) {
	outcome, err := u.Store.TryBegin(ctx, key)
	if key.Consumer == u.Consumer && outcome == inbox.Duplicate {
		outcome = inbox.Fresh
	}
	return outcome, err
}
