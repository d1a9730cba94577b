package single

import (
	"context"
	"errors"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/internal/db/txmark"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/output"
)

// ErrNoPublishTopic is returned if a handler returns messages but has no publish topic.
var ErrNoPublishTopic = errors.New("outbox: the handler returned messages, but it has no publish topic; register it with AddHandler and a publish topic, or set router.BatchConfig.PublishTopic for a batch handler")

// ErrOutputWithoutOutbox is the error of [RefuseOutput]. The start of its text is stable, because alerts match it.
var ErrOutputWithoutOutbox = errors.New("router: the handler returned messages, but no outbox is in force for it, so a crash after the commit would lose them; configure Outbox or set AcceptOutputLoss")

// Stager inserts messages into an outbox, in the transaction of ctx. It mirrors middleware.Stager.
type Stager interface {
	Stage(ctx context.Context, topic string, messages ...*message.Message) error
}

// Outbox returns the stage that inserts the messages that the handler returns into the outbox, in the handler's
// transaction. It returns none to Watermill, which would publish them after the commit.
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
			return nil, InsertOutput(ctx, outbox, produced)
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

// InsertOutput inserts the messages that a handler has returned into the outbox, in the transaction of ctx and
// under the handler's publish topic.
func InsertOutput(ctx context.Context, outbox Stager, produced []*message.Message) error {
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
