package delivery

import (
	"errors"

	"github.com/watermill-inbox/watermill-inbox/inbox"
)

// Ignored is the [Outcome] of a message for which a cqrs processor has no handler. It is acked, and leaves no record.
const Ignored Outcome = "ignored"

// History is what the inbox has recorded about the earlier deliveries of a message.
type History struct {
	// MustRun is set if the message has failed in its handler, or has been dead.
	MustRun bool
	// HasCount is set if the message has a failure count.
	HasCount bool
}

// MustRun reports whether the inbox delivers a message that has failed in its handler, or has been dead. d may be nil.
func (d *Delivery) MustRun() bool { return d != nil && d.Stored != nil && d.Stored.MustRun }

// ErrIgnored fails a run in which a cqrs processor has ignored a message that must run; see [History]. The error rolls
// back the inbox row, and shows the application's middlewares that the message is not processed. Whatever they return,
// middleware.Attempts then marks the message as dead.
var ErrIgnored = errors.New("cqrs ignored a message that had failed before")

// EndedIgnored reports whether the last run has ended with [ErrIgnored]. A canceled delivery does not count, because
// its message is delivered again.
func (c Calls) EndedIgnored() bool {
	return errors.Is(c.LastErr, ErrIgnored) && !inbox.Transient(c.LastErr)
}
