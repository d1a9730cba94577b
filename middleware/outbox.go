package middleware

import (
	"context"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/internal/stage/single"
)

// ErrNoPublishTopic is returned if a handler returns messages but has no publish topic.
var ErrNoPublishTopic = single.ErrNoPublishTopic

// ErrOutputWithoutOutbox is returned if a handler with an inbox returns messages but has no outbox.
// A crash between the commit and the publication would lose those messages.
//
// The start of the error text is stable, because alerts match it.
var ErrOutputWithoutOutbox = single.ErrOutputWithoutOutbox

// Stager inserts messages into an outbox, for [Outbox]. The stores of package outboxstore implement
// it.
type Stager interface {
	// Stage inserts the messages into the outbox, in the unit of work of ctx.
	Stage(ctx context.Context, topic string, messages ...*message.Message) error
}

// Outbox returns a middleware that inserts the handler's returned messages into the outbox, in the
// handler's transaction and under its publish topic. Place it inside [UnitOfWork].
//
// The middleware returns no messages to the Watermill router. The router would publish them after
// the commit, so a crash in between would lose them.
func Outbox(outbox Stager) message.HandlerMiddleware {
	return single.Outbox(outbox)
}
