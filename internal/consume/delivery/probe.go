package delivery

import (
	"context"

	"github.com/ThreeDotsLabs/watermill/message"
)

// Probe marks a run of the application's middlewares that ends before the inbox stage. It finds the
// identity of a message that must be stored. Unless Err is set, the middlewares see a success,
// because an error would make them retry the message or send it to a poison queue.
type Probe struct {
	// Of is the delivery of the message.
	Of *Delivery
	// Identify runs instead of the stages inside the application's middlewares.
	Identify func(*message.Message)
	// Err is returned to the application's middlewares after Identify.
	Err error
	// Passed is set if the application's middlewares have returned without an error or a nack. Otherwise they may have
	// stopped early, so the probe may not have seen the final identity.
	Passed bool
}

// NewProbe returns a separate delivery for a probe, with a copy of the entered message. The probe
// therefore cannot change d, and a middleware that calls the handler late still does not start it.
func (d *Delivery) NewProbe(ctx context.Context, entered Snapshot, identify func(*message.Message)) *Delivery {
	d.mu.Lock()
	probe := &Delivery{
		Context:  ctx,
		Pipeline: d.Pipeline,
		Stored:   d.Stored,
		Original: d.Original,
		begun:    true,
		entry:    d.entry,
	}
	d.mu.Unlock()

	handler := d.bindHandler(message.HandlerNameFromCtx(ctx))
	probe.bindHandler(handler)
	probe.Probe = &Probe{Of: d, Identify: identify}
	probe.Message = entered.Message(probe)

	return probe
}
