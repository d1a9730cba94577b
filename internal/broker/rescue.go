package broker

import "context"

// Rescue lets a subscriber move messages into the inbox before the broker's delivery limit drops
// them. The subscriber delivers such a message with delivery.BrokerInfo.NearDeliveryLimit, and the router
// stores and acks it without running the handler.
type Rescue struct {
	// Planned predicts the result of CanStore from the handler's settings. Unlike CanStore, it is available during
	// Subscribe, where the subscriber decides whether the delivery limit must fail the startup.
	Planned bool
	// CanStore reports whether the handler has an inbox that can store messages near the delivery
	// limit. It blocks until the router has set the handler up, so it must not be called during
	// Subscribe.
	CanStore func(context.Context) bool
	// EndScan tells the router that the subscriber has finished its startup search for messages near
	// the delivery limit. The router delays the handlers until then, for at most 30 seconds,
	// because a handler could crash the process before those messages are stored. EndScan can be
	// called more than once.
	//
	// A graceful shutdown in that time also waits, for up to half of router.Config.CloseTimeout.
	EndScan func()
}

// OfferRescue tells the router that the subscriber will search its queue for messages near the
// delivery limit, so that the router can store them in the inbox. The subscriber must call the
// result's EndScan when it has finished. OfferRescue returns nil if ctx has no [Handshake].
func OfferRescue(ctx context.Context) *Rescue {
	if h := handshakeIn(ctx); h != nil && h.OnRescue != nil {
		return h.OnRescue()
	}
	return nil
}
