package middleware

import (
	"fmt"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/consume/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/consume/identity"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// errCopy ends the run of a copy whose message is retrying or dead. It is an error, because the application's
// middlewares could delete data that the message still needs after a success.
var errCopy = fmt.Errorf("%w: the message has failed under its own ID, so this copy is deleted", inbox.ErrInFlight)

// dropCopy runs inside the application's middlewares, and decides about a doubtful copy; see [identity.Plain].
// If the copy is the same message as a row that has failed in its handler since, it must not give that message further
// attempts, which could succeed after its dead hook.
func (a *attemptsStage) dropCopy(msg *message.Message) error {
	d := delivery.In(msg.Context())
	if d == nil || d.Stored == nil || !identity.IsDoubtful(d.Stored) || a.readCopy == nil || executorOf(msg) == nil {
		return nil
	}

	key := a.ids.Key(msg)
	if key.MessageID != d.Stored.DeliveredID {
		return nil
	}

	original, err := a.readCopy(uow.Detach(msg.Context()), key)
	drop := err == nil && identity.IsCopyOf(d, original)

	if drop && !d.Stored.Failed { // an operator's replay must run
		drop, err = d.Stored.OnlyWaited()
	}
	if err != nil {
		return fmt.Errorf("%w: %w", inbox.ErrStore, err)
	}

	if !drop {
		return nil
	}

	d.Stored.Dropped.Store(true)
	return errCopy
}
