package router

import (
	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/transport"
)

// offerKeyOrder implements [transport.Handshake.OnKeyOrder].
func (s *subscription) offerKeyOrder() transport.KeyFunc {
	if s.request.done.Load() || s.request.spec.cfg.OrderingKey == nil {
		return nil
	}
	s.keyOrders.Add(1)
	orderingKey := s.request.spec.cfg.OrderingKey // the plan is not resolved yet
	return func(msg *message.Message) string { return keyOf(msg, orderingKey) }
}

// warnOfChangedKey logs once if key differs from the key by which the subscriber has ordered msg.
// The subscriber sees a message before its wrappers and the subscriber decorators change it.
func (h *handler) warnOfChangedKey(msg *message.Message, key string) {
	if !h.plan.byKey || key == "" {
		return
	}
	if receipt := delivery.ReceiptIn(msg.Context()); receipt.Keyed && receipt.OrderingKey != key {
		h.changedKey.Store(true)
		h.logChangedKey.Do(func() { logOrderingKeyChanged.Log(h.router.logger, h.fields()) })
	}
}
