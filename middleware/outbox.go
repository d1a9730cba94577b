package middleware

import (
	"context"
	"errors"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/db/txmark"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/output"
)

// ErrNoPublishTopic is returned if a handler returns messages but has no publish topic.
var ErrNoPublishTopic = errors.New("outbox: the handler returned messages, but it has no publish topic; register it with AddHandler and a publish topic, or set router.BatchConfig.PublishTopic for a batch handler")

// ErrOutputWithoutOutbox is returned if a handler with an inbox returns messages but has no outbox.
// A crash between the commit and the publication would lose those messages.
//
// The start of the error text is stable, because alerts match it.
var ErrOutputWithoutOutbox = errors.New("router: the handler returned messages, but no outbox is in force for it, so a crash after the commit would lose them; configure Outbox or set AcceptOutputLoss")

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
	return func(next message.HandlerFunc) message.HandlerFunc {
		return func(msg *message.Message) ([]*message.Message, error) {
			ctx := msg.Context() // the handler may replace it with a context that it cancels
			produced, err := next(msg)
			if err != nil {
				// Watermill would publish these messages if a middleware ignored the error.
				if len(produced) > 0 {
					txmark.NoteEffect(ctx)
				}
				return nil, err
			}

			delivery.FromContext(ctx).RecordReturnedNil()
			return nil, insertOutput(ctx, outbox, produced)
		}
	}
}

// RefuseOutput is a middleware that replaces [Outbox] if there is no outbox. It fails a handler
// that returns messages with [ErrOutputWithoutOutbox].
func RefuseOutput(next message.HandlerFunc) message.HandlerFunc {
	return func(msg *message.Message) ([]*message.Message, error) {
		d := delivery.OfMessage(msg) // the handler may replace the message's context

		produced, err := next(msg)
		if err == nil && len(produced) > 0 {
			d.RecordRefusal()
			return nil, ErrOutputWithoutOutbox
		}
		return produced, err
	}
}

// withTenant returns ctx with the tenant of key, which identifies the incoming message. Each handler mode calls it to
// build the handler's context.
//
// The stores read that tenant when the handler inserts an outgoing message that has neither a tenant nor an
// idempotency key, and store the message under it. Without the tenant, erasing a tenant's data would miss those
// messages.
func withTenant(ctx context.Context, key inbox.Key) context.Context {
	if key.Tenant == "" {
		return ctx
	}
	return delivery.WithTenant(ctx, key.Tenant)
}

// insertOutput inserts the messages that a handler has returned into the outbox, in the transaction of ctx and
// under the handler's publish topic.
func insertOutput(ctx context.Context, outbox Stager, produced []*message.Message) error {
	if len(produced) == 0 {
		return nil
	}

	topic := message.PublishTopicFromCtx(ctx)
	if topic == "" {
		delivery.FromContext(ctx).RecordRefusal()
		return ErrNoPublishTopic
	}

	// Record that the handler has produced output. The inbox stage cannot see that in the handler's result, because
	// the messages go to the outbox instead.
	//
	// The record matters if the handler has also called throttle.Intake, which stores the message for a throttled
	// consumer. If the message dies there, the library normally frees this handler's inbox row, so that the message
	// can pass the handler again. That run would repeat the output, so the record makes the row stay.
	txmark.NoteEffect(ctx)

	// WithoutDelay keeps the outgoing messages from inheriting a delay from the context of the incoming message.
	return outbox.Stage(output.WithoutDelay(ctx), topic, produced...)
}
