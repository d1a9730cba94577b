package delivery

import (
	"context"

	"github.com/ThreeDotsLabs/watermill/message"
)

// The outbox copies the correlation ID of the message that is being handled to the outgoing messages. It receives only
// a context, so the delivery keeps the ID for it.

// CorrelationKey is the metadata key of Watermill's CorrelationID middleware.
const CorrelationKey = "correlation_id"

// NoteCorrelationID records the current correlation ID of msg, which a middleware or the handler
// may have changed since the delivery began. d may be nil.
func (d *Delivery) NoteCorrelationID(msg *message.Message) {
	if d == nil {
		return
	}

	id := msg.Metadata[CorrelationKey]

	d.mu.Lock()
	defer d.mu.Unlock()

	d.correlationID = id
	d.correlationNoted = true
}

// severalKey holds the delivery for which ForSeveral was called, so that the mark does not apply to a later
// delivery whose context derives from the marked one.
type severalKey struct{}

// ForSeveral marks ctx, which derives from the context of one message, as serving several messages. It then has no
// correlation ID. A batch uses it, so that its outgoing messages do not all inherit the ID of its first message.
func ForSeveral(ctx context.Context) context.Context {
	return context.WithValue(ctx, severalKey{}, In(ctx))
}

// CorrelationID returns the correlation ID of the message that is being handled in ctx. handling is
// false if ctx does not belong to exactly one message.
func CorrelationID(ctx context.Context) (id string, handling bool) {
	d := In(ctx)
	if d == nil || ctx.Value(severalKey{}) == d {
		return "", false
	}

	d.mu.Lock()
	defer d.mu.Unlock()

	if d.correlationNoted {
		return d.correlationID, true
	}

	return d.Original.Metadata[CorrelationKey], true
}
