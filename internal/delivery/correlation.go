package delivery

import (
	"cmp"
	"context"

	"github.com/ThreeDotsLabs/watermill/message"
)

// CorrelationKey is the metadata key of Watermill's CorrelationID middleware.
const CorrelationKey = "correlation_id"

// noCorrelationID is recorded for a message that has no ID, so that an ID that a middleware has
// removed is not taken from [Delivery.Original]. Stored metadata cannot contain a NUL byte.
const noCorrelationID = "\x00"

// NoteCorrelationID records the current correlation ID of msg, which a middleware or the handler
// may have changed since the delivery began. d may be nil.
func (d *Delivery) NoteCorrelationID(msg *message.Message) {
	if d == nil {
		return
	}
	id := cmp.Or(msg.Metadata[CorrelationKey], noCorrelationID)
	d.mu.Lock()
	defer d.mu.Unlock()
	d.correlationID = id
}

type severalKey struct{}

// ForSeveral marks ctx, which derives from the context of one message, as serving several messages.
// It then has no correlation ID.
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
	if d.correlationID == noCorrelationID {
		return "", true
	}
	return cmp.Or(d.correlationID, d.Original.Metadata[CorrelationKey]), true
}
