package middleware

import (
	"context"
	"errors"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
)

// consumerKey has the consumer's name in the context of a delivery that is on its way through a [Chain].
type consumerKey struct{}

// nameConsumer finds out whose a delivery is. What the inbox delivers itself, such as a message that waited for its next try, is its consumer's,
// although it comes to another handler than the broker's: under that one's name it would be handled twice.
func nameConsumer(configured func(*message.Message) string) message.HandlerMiddleware {
	return func(next message.HandlerFunc) message.HandlerFunc {
		return func(msg *message.Message) ([]*message.Message, error) {
			ctx := msg.Context()
			defer msg.SetContext(ctx)
			consumer := inbox.ConsumerFrom(ctx)
			if consumer == "" || delivery.In(ctx) != nil && delivery.StoredOf(msg) == nil { // the context of another delivery
				consumer = configured(msg)
			}
			delivery.Begin(msg, delivery.Pipeline{HasInbox: true})
			msg.SetContext(context.WithValue(msg.Context(), consumerKey{}, consumer))
			return next(msg)
		}
	}
}

// namedConsumer is what nameConsumer has found out.
func namedConsumer(msg *message.Message) string {
	consumer, _ := msg.Context().Value(consumerKey{}).(string)
	return consumer
}

var errNoDelivery = errors.New("chain: a middleware of Application handed on a message without the context of the one that it got, as msg.Copy makes it; give it that context: copied.SetContext(msg.Context())")

// requireDelivery refuses a message that has lost the context of its delivery in a middleware of the application, and with it the consumer's name, the
// end of the delivery, and the claim of the inbox.
func requireDelivery(next message.HandlerFunc) message.HandlerFunc {
	return func(msg *message.Message) ([]*message.Message, error) {
		if msg.Context().Value(consumerKey{}) == nil {
			return nil, errNoDelivery
		}
		return next(msg)
	}
}
