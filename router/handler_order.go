package router

import (
	"errors"
	"fmt"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
)

// errOrderingKeyChanged fails a broker's delivery that may be out of order.
var errOrderingKeyChanged = errors.New("OrderingKey returned another key than the one by which the subscriber ordered a message " +
	"(ordering_key_changed); derive the key from the message as the marshaler returns it, or set InFlight to 1")

// checkOrderStage returns a middleware that fails the broker's deliveries once an ordering key has changed after its
// delivery. It returns nil if the subscriber does not order by key, or if the application accepts the reordering. The
// middleware runs after the application's middlewares and before the transaction.
func (h *handler) checkOrderStage() message.HandlerMiddleware {
	if !h.plan.ordersByKey || logOrderingKeyChanged.AcceptedBy(h.logger) {
		return nil
	}

	return func(next message.HandlerFunc) message.HandlerFunc {
		return func(msg *message.Message) ([]*message.Message, error) {
			// recordKeyChange has seen the subscriber order a message by another key than the handler's. Any delivery
			// from the broker can then be out of order, so it fails. Its retry comes from the inbox, which orders by
			// the handler's keys, and therefore passes.
			if h.sawChangedKey.Load() && delivery.StoredOf(msg) == nil {
				return nil, h.refuseChangedKey(msg)
			}
			return next(msg)
		}
	}
}

// refuseChangedKey refuses the run of msg, a broker's message that may be out of order, and returns its error.
//
// If the message cannot move to the inbox, each of its retries would come from the broker and fail too, until the
// message is dead. refuseChangedKey then stops the handler instead, and the message returns to the broker.
func (h *handler) refuseChangedKey(msg *message.Message) error {
	d := delivery.OfMessage(msg)
	err := errOrderingKeyChanged

	keepsContext := d != nil && d.Ordering.KeepsContext
	if keepsContext || !h.plan.storesKeyedFailures {
		h.haltOnce.Do(func() { h.halt(errOrderingKeyChanged) })
		err = fmt.Errorf("%w: %w", inbox.ErrInterrupted, err)
	}

	d.RefuseRun(msg, err)
	return err
}
