package delivery

import (
	"context"

	"github.com/ThreeDotsLabs/watermill/message"
)

// Probe marks a run of the application's middlewares that ends before the inbox stage, so the handler is not called.
// Those middlewares can change a message's ID and key. If a message must be stored without being handled, a probe
// reveals that final identity. Unless Err is set, the middlewares see a success, because an error would make them retry
// the message or send it to a poison queue.
type Probe struct {
	// RealDelivery is the delivery for which the probe runs.
	RealDelivery *Delivery
	// Identify receives each message that the application's middlewares pass on, in place of the inner stages.
	Identify func(*message.Message)
	// Err is returned to the application's middlewares after Identify. A probe that repeats a failure sets it, so that
	// they see the same result again.
	Err error
	// MiddlewaresSucceeded is set if the application's middlewares have returned without an error or a nack. Otherwise
	// they may have stopped early, so the probe may not have seen the final identity.
	MiddlewaresSucceeded bool
}

// NewProbe returns a separate delivery for a probe. Its Message is a copy of entered, the message before the
// application's middlewares, so the probe cannot change the real message or the results in d. The new delivery stays a
// probe permanently, so even a middleware that calls the next stage after the probe has ended does not start the
// handler.
func (d *Delivery) NewProbe(ctx context.Context, entered Snapshot, identify func(*message.Message)) *Delivery {
	d.mu.Lock()
	probe := &Delivery{
		Context:     ctx,
		Pipeline:    d.Pipeline,
		Stored:      d.Stored,
		Original:    d.Original,
		hasPipeline: true,
		entry:       d.entry,
	}
	d.mu.Unlock()

	// [OfMessage] finds a delivery only for the handler to which it is bound, so the probe gets the handler of d. If d
	// has none yet, this also binds d to the handler of ctx.
	handler := d.bindHandler(message.HandlerNameFromCtx(ctx))
	probe.bindHandler(handler)
	probe.Probe = &Probe{RealDelivery: d, Identify: identify}
	probe.Message = entered.Message(probe)

	return probe
}
