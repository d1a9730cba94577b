package delivery

import (
	"context"
	"fmt"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/rowformat"
)

// ErrDuplicate is returned by Bury for a message that is already handled or accepted.
// It wraps inbox.ErrInFlight, the error that Bury documents.
var ErrDuplicate = fmt.Errorf("%w, or has been handled", inbox.ErrInFlight)

// Details extend the arguments of Fail, Postpone, Behind and Bury, whose signatures custom stores implement.
type Details struct {
	rowformat.Origin
	UUID, OrderingKey string
	// Grace is the period after a message's first failure during which this failure is not counted.
	Grace time.Duration
}

type (
	detailsKey      struct{}
	subscriptionKey struct{}
	inheritedKey    struct{}
)

// WithDetails returns the context for a call to the store.
func WithDetails(ctx context.Context, details Details) context.Context {
	return context.WithValue(ctx, detailsKey{}, details)
}

// DetailsIn returns the details in ctx. There are none if the application calls the store directly.
func DetailsIn(ctx context.Context) (Details, bool) {
	details, ok := ctx.Value(detailsKey{}).(Details)
	return details, ok
}

// Subscription connects the router with an inbox subscriber through any wrappers between them.
type Subscription struct {
	// BrokerTopic is set if the subscribed topic is known to be a broker's topic, even if it equals the consumer's name.
	BrokerTopic bool
	// Serves is called with the consumer and the topic filter of the subscription.
	Serves func(consumer, topic string)
}

// WithSubscription returns the context for a call to Subscribe.
func WithSubscription(ctx context.Context, s Subscription) context.Context {
	return context.WithValue(ctx, subscriptionKey{}, s)
}

// SubscriptionIn returns the subscription in ctx, or the zero value.
func SubscriptionIn(ctx context.Context) Subscription {
	s, _ := ctx.Value(subscriptionKey{}).(Subscription)
	return s
}

// SetKeyInherited records whether the idempotency key in the envelope details of msg comes from its inbox row.
// That key is unique per consumer only, so it must not deduplicate a message that the handler passes on.
func SetKeyInherited(msg *message.Message, inherited bool) {
	if inherited == KeyInherited(msg) {
		return
	}
	var owner *message.Message
	if inherited {
		owner = msg
	}
	msg.SetContext(context.WithValue(msg.Context(), inheritedKey{}, owner))
}

// KeyInherited returns the value set by [SetKeyInherited].
func KeyInherited(msg *message.Message) bool { return msg.Context().Value(inheritedKey{}) == msg }
