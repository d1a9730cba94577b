package attempts

import (
	"fmt"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/identity"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// A message that arrives with the ID of a stored message can get a separate row, because each would need its own dead
// letter if the application's middlewares changed its ID; see [identity.Compare]. This file deletes such a row once
// those middlewares have shown that it is only a copy.

// errCopyOfFailed ends the run of a copy whose original is retrying or dead. The copy's delivery is acked, but the
// application's middlewares must not see a success. They could then delete data that the original's retry or replay
// still needs.
var errCopyOfFailed = fmt.Errorf("%w: the message has failed under its own ID, so this copy is deleted", inbox.ErrInFlight)

// dropIfCopyOfFailed stops the run of a stored message that has turned out to be a copy of another row, the original,
// whose handler has failed. The copy would give that message further attempts, which could succeed after its dead hook.
// dropIfCopyOfFailed flags the row for deletion, and returns [errCopyOfFailed]. It returns nil if the run may continue.
//
// It runs inside the application's middlewares, where the message's final key is known.
func (a *Stage) dropIfCopyOfFailed(msg *message.Message) error {
	if a.ids.HasNoMiddlewares {
		return nil
	}

	d := delivery.FromContext(msg.Context())
	mayBeCopy := d != nil && d.Stored != nil && identity.MayBeRedundantRow(d.Stored)

	// Without an executor, nothing would act on the flag that is set below.
	if !mayBeCopy || executorOf(msg) == nil {
		return nil
	}

	key, err := a.ids.Key(msg)
	if err != nil {
		return err
	}
	if key.MessageID != d.Stored.DeliveredID { // a corrected MessageID function has told the two messages apart
		return nil
	}

	// The original is the row that is stored under the ID with which both messages arrived. It is read outside any
	// transaction in the message's context.
	original, err := a.protocol.ReadCopy(uow.Detach(msg.Context()), key)
	if err != nil {
		return fmt.Errorf("%w: %w", inbox.ErrStore, err)
	}
	if !identity.IsCopyOf(d, original) {
		return nil
	}

	// The copy is dropped if it has failed before, or if it was stored only to wait for its first run. A copy to which
	// neither applies has been replayed by an operator, which resets HasFailed, so it must run.
	if !d.Stored.HasFailed {
		onlyWaited, err := d.Stored.OnlyWaited()
		if err != nil {
			return fmt.Errorf("%w: %w", inbox.ErrStore, err)
		}
		if !onlyWaited {
			return nil
		}
	}

	// [executor.afterAttempt] reads this flag, and acks the delivery as a duplicate whatever the middlewares return.
	// The inbox subscriber then deletes the row.
	d.Stored.MustDelete.Store(true)
	return errCopyOfFailed
}
