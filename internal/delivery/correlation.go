package delivery

import (
	"context"

	"github.com/ThreeDotsLabs/watermill/message"
)

// The outbox copies the correlation ID of the message that is being handled to the outgoing messages. The outbox
// receives only a context, so the ID is stored in the delivery.

// CorrelationKey is the metadata key of Watermill's CorrelationID middleware.
const CorrelationKey = "correlation_id"

// NoteCorrelationID saves the current correlation ID of msg in d, for [CorrelationID]. The pipeline calls it before
// the handler, because a middleware may have changed the ID, and again after a handler that returns messages, because
// the handler may have changed it too. d may be nil.
func (d *Delivery) NoteCorrelationID(msg *message.Message) {
	if d == nil {
		return
	}

	id := msg.Metadata[CorrelationKey]

	d.mu.Lock()
	defer d.mu.Unlock()

	d.correlationID = id
	d.hasCorrelationID = true
}

// severalMessagesKey is the context key under which WithoutCorrelationID stores the delivery whose ID is hidden. A flag
// would not do: an in-process broker can derive a later delivery's context from that context, and the later delivery
// must keep its ID.
type severalMessagesKey struct{}

// WithoutCorrelationID returns a context in which [CorrelationID] reports no ID for the delivery of ctx. A batch uses
// it, so that its outgoing messages do not all inherit the ID of its first message.
func WithoutCorrelationID(ctx context.Context) context.Context {
	return context.WithValue(ctx, severalMessagesKey{}, FromContext(ctx))
}

// CorrelationID returns the correlation ID of the message that is being handled in ctx. handling is
// false if ctx does not belong to exactly one message.
func CorrelationID(ctx context.Context) (id string, handling bool) {
	d := FromContext(ctx)
	if d == nil || ctx.Value(severalMessagesKey{}) == d {
		return "", false
	}

	d.mu.Lock()
	defer d.mu.Unlock()

	if d.hasCorrelationID {
		return d.correlationID, true
	}

	// The message has not reached its handler yet, so use the ID with which it arrived.
	return d.Original.Metadata[CorrelationKey], true
}
