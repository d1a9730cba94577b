package delivery

import (
	"context"

	"github.com/ThreeDotsLabs/watermill/message"
)

// OrderedHandler is a [Route.Handler] whose outgoing messages can inherit the order of its incoming messages.
type OrderedHandler interface {
	// Sequence returns the messages that the handler receives in order with d, or the zero value if its outgoing
	// messages inherit no order. isCause is true if the outgoing message has the context of d's message. Otherwise,
	// any message of a batch may have caused it.
	Sequence(d *Delivery, isCause bool) Sequence
}

// Sequence identifies the messages that one consumer handles in order.
type Sequence struct {
	Consumer string
	// Key is the messages' ordering key, or the generated key of their partition or topic.
	Key string
}

// batchKey is the context key under which [AsBatch] stores the delivery of a batch's first message.
type batchKey struct{}

// AsBatch marks the context of a batch handler's call, which would otherwise pass for that of its first message.
func AsBatch(ctx context.Context) context.Context {
	return context.WithValue(ctx, batchKey{}, FromContext(ctx))
}

// InheritedSequence returns the sequence whose order an outgoing message keeps, or the zero value. It is that of the
// delivery in the context of msg, or, if that context has none, in ctx.
func InheritedSequence(ctx context.Context, msg *message.Message) Sequence {
	hasDelivery := FromContext(msg.Context()) != nil
	if hasDelivery {
		ctx = msg.Context()
	}

	handler, ok := RouteIn(ctx).Handler.(OrderedHandler)
	if !ok {
		return Sequence{}
	}

	d := FromContext(ctx)
	isCause := hasDelivery && ctx.Value(batchKey{}) != d
	return handler.Sequence(d, isCause)
}
