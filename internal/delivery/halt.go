package delivery

import "github.com/watermill-inbox/watermill-inbox/inbox"

// A Halt ends the runs of a delivery, because another run could repeat or hide an effect. The inner stages fail every
// later run with Err, and middleware.Attempts then stores the message as dead, without its dead hook. The halt is
// recorded on the delivery, because the application's middlewares can replace or drop the error.
type Halt struct {
	Reason HaltReason
	Err    error
	Key    inbox.Key // is set for IDReused

	// These are set for Succeeded, unless an inbox subscriber holds the lease.
	Lease        Lease // which the run has retained
	ReleaseLease func()
}

// A HaltReason says why a delivery was halted.
type HaltReason int

const (
	// IDChanged means that the message has reached the inbox stage with another ID than it had before the
	// application's middlewares.
	IDChanged HaltReason = iota
	// CommittedAndFailed means that the handler has committed the transaction itself, and has then failed. The inbox
	// would skip another run as a duplicate, and the application's middlewares would take that for a success.
	CommittedAndFailed
	// IDReused means that a different message has the ID of [Halt.Key].
	IDReused
	// Succeeded means that a leased handler has returned nil, but its success cannot commit. Another run would repeat
	// its remote call.
	Succeeded
)

// Halt records h, unless the delivery is already halted. d may be nil.
func (d *Delivery) Halt(h Halt) {
	if d == nil {
		return
	}

	if h.Reason != Succeeded {
		d.RecordRefusal()
	}
	d.halt.CompareAndSwap(nil, &h)
}

// Halted returns the delivery's halt, or nil. d may be nil.
func (d *Delivery) Halted() *Halt {
	if d == nil {
		return nil
	}
	return d.halt.Load()
}
