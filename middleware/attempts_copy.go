package middleware

import (
	"fmt"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/consume/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/consume/identity"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// A stored message is doubtful if it arrived with the ID of another stored message, and got a separate row because
// the application's middlewares might tell the two apart; see [identity.Plain]. This file deletes such a row once
// those middlewares have shown that it is only a copy.

// errCopy ends the run of a copy whose message is retrying or dead. It is an error, because the application's
// middlewares could delete data that the message still needs after a success.
var errCopy = fmt.Errorf("%w: the message has failed under its own ID, so this copy is deleted", inbox.ErrInFlight)

// dropCopy returns [errCopy] if msg comes from a doubtful row, and has turned out to be the same message as another
// row that has failed in its handler since. Such a copy must not give that message further attempts, which could
// succeed after its dead hook.
//
// It runs inside the application's middlewares, where the message's final ID is known.
func (a *attemptsStage) dropCopy(msg *message.Message) error {
	d := delivery.In(msg.Context())
	isDoubtful := d != nil && d.Stored != nil && identity.IsDoubtful(d.Stored)
	if !isDoubtful || a.readCopy == nil || executorOf(msg) == nil {
		return nil
	}

	key := a.ids.Key(msg)
	if key.MessageID != d.Stored.DeliveredID { // a middleware has told the two messages apart
		return nil
	}

	original, err := a.readCopy(uow.Detach(msg.Context()), key)
	if err != nil {
		return fmt.Errorf("%w: %w", inbox.ErrStore, err)
	}
	if !identity.IsCopyOf(d, original) {
		return nil
	}

	// A row that has failed is dropped, and so is a row that was stored only to wait for its first run.
	if !d.Stored.Failed {
		onlyWaited, err := d.Stored.OnlyWaited()
		if err != nil {
			return fmt.Errorf("%w: %w", inbox.ErrStore, err)
		}
		if !onlyWaited { // an operator's replay must run
			return nil
		}
	}

	// [executor.afterRun] reads this flag, and acks the delivery as a duplicate whatever the middlewares return.
	d.Stored.Dropped.Store(true)
	return errCopy
}
