package attempts

import (
	"fmt"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/identity"
	"github.com/watermill-inbox/watermill-inbox/internal/stage/inboxkey"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// Earlier releases let a middleware split a message into parts, each of which committed under its own ID. This file
// decides what happens to a stored message of that kind. If a part has committed, running the whole message would
// repeat that part, and skipping it would lose the others, so an operator must decide.

// stopIfPartlyProcessed stores a split message as dead if one of its parts has committed. Otherwise it lets the message
// run as a whole. If stopped is true, the handler must not run, and err is the result of the delivery.
func (e *executor) stopIfPartlyProcessed() (stopped bool, err error) {
	parts := e.record.PossibleParts()
	if parts == nil {
		return false, nil
	}

	// A row with the remainder of an accepted message was stored because the part with its own ID had committed.
	delivered := e.record.DeliveredKey()
	processed := []string{delivered.MessageID}
	if !e.record.Details.FromAccepted {
		processed, err = e.processedParts(parts)
		if err != nil {
			return true, err
		}
	}

	if len(processed) == 0 {
		e.record.ForgetParts()
		return false, nil
	}

	// The ID of a canceled or erased message counts as processed too. Such a message needs no dead letter.
	state, err := e.awaitFinalState(delivered)
	if err != nil {
		return true, err
	}
	if state == inbox.StateCanceled {
		inboxkey.ReportSkipped(e.msg, e.metrics, delivered, delivery.First{}, e.cfg.Logger)
		return true, nil
	}

	// The dead letter gets a generated ID, and a purge can delete the parts' inbox rows, so the error names both. An
	// inbox row does not show whether it stands for a part, or for a redelivery that has since run as a whole.
	cause := fmt.Errorf("a middleware changed or split the message %q, and the IDs %q are processed; "+
		"if only a part has taken effect, remove that part with an edit; otherwise discard the message",
		delivered.MessageID, processed)
	return true, e.buryPartlyProcessed(changedID, cause)
}

// processedParts returns those of the IDs that are processed. It waits out an unavailable database.
func (e *executor) processedParts(ids []string) (processed []string, err error) {
	for _, id := range ids {
		if !identity.ValidID(id) { // such a part has never reached its handler
			continue
		}

		var found bool
		err := e.retryUntilAvailable(func() (err error) {
			found, err = e.isPartProcessed(inbox.Key{Consumer: e.record.Key.Consumer, MessageID: id})
			return err
		})
		if err != nil {
			return nil, err
		}

		if found {
			processed = append(processed, id)
		}
	}

	return processed, nil
}

// isPartProcessed looks part up under the consumer's current and former name.
func (e *executor) isPartProcessed(part inbox.Key) (bool, error) {
	ctx, cancel := e.storeContext()
	defer cancel()
	ctx = uow.Detach(ctx)

	found, err := e.protocol.Seen(ctx, part, nil)
	if err != nil {
		return false, err
	}

	formerly := e.record.Delivery.SeenUnderFormerName
	if found || formerly == nil {
		return found, nil
	}

	return formerly(ctx, part, nil)
}
