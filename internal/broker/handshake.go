package broker

import (
	"context"

	"github.com/ThreeDotsLabs/watermill/message"
	"go.opentelemetry.io/otel/metric"

	"github.com/watermill-inbox/watermill-inbox/internal/db/health"
	"github.com/watermill-inbox/watermill-inbox/internal/observe/logline"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/pauses"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/registry"
)

// Decoder decodes a replayed message that the subscriber's marshaler had failed to decode. original
// is the additional data that the subscriber saved with the payload, such as the AMQP headers.
type Decoder func(payload []byte, original string) (*message.Message, error)

// Handshake lets this library's subscribers send information to the router, even through wrappers. It is stored in the
// context of Subscribe.
//
// The router fills in the callbacks, and a subscriber reaches them through the functions of this package. A function
// named Offer announces a capability of the subscriber, and returns the router's answer. A function named Report only
// informs the router. All of them also work without a Handshake. They skip a nil callback, except for OnInbox and
// OnDecoder, which the router always sets.
type Handshake struct {
	// OnInbox is called when an inboxstore.Subscriber subscribes. It tells the router which
	// consumer's stored messages the subscription delivers, and for which topic ("" for all).
	OnInbox func(consumer, topic string)
	// OnInboxSettings is called by an inboxstore.Subscriber before it subscribes; see [InheritInboxSettings].
	OnInboxSettings func(own InboxSettings) (InboxSettings, error)
	// Ending is called by an inboxstore.Subscriber when it subscribes; see [EndingIn].
	Ending func() <-chan struct{}
	// IsEnding is called by an inboxstore.Subscriber when it subscribes; see [IsEndingIn].
	IsEnding func() (isEnding func() bool)
	// InboxPlan is called by an inboxstore.Subscriber for each delivery; see [InboxPlanIn].
	InboxPlan func() InboxPlan
	// Claims receives the queues of an inboxstore.Subscriber, for the router's readiness check; see [ClaimsIn].
	Claims *health.Claims
	// OnDecoder is called by a subscriber that can pass on messages that its marshaler fails to
	// decode. The router keeps the Decoder for replaying them. OnDecoder reports whether the router
	// wants to receive those messages.
	OnDecoder func(Decoder) bool
	// OnRescue lets a subscriber move messages near the broker's delivery limit into the inbox; see [OfferRescue].
	OnRescue func() *Rescue
	// OnSuspension is called by [OfferSuspension]. Its result, which may be nil, reports without
	// blocking whether the handler's consumer is paused.
	OnSuspension func() (paused func() bool)
	// OnKeyOrder returns the function by which a concurrent subscriber must order its deliveries, or nil if the handler
	// has no ordering keys; see [OfferKeyOrder].
	OnKeyOrder func() KeyFunc
	// OnHasOrderingKey reports whether the handler has ordering keys. Package rabbitmq then warns of competing
	// consumers.
	OnHasOrderingKey func() bool
	// OnRecordOrder tells the router that the subscriber reads a partitioned log, and returns the handler's rules for
	// its records; see [OfferRecordOrder].
	OnRecordOrder func() RecordRules
	// OnQueue tells the router which queue the subscription consumes; see [ReportQueue].
	OnQueue func(registry.Queue)
	// MeterProvider is the router's provider, for the metrics of a subscriber that has none of its own.
	MeterProvider metric.MeterProvider
	// OnDefaultInFlight tells the router that the subscriber's in-flight limit is only a default; see
	// [ReportDefaultInFlight].
	OnDefaultInFlight func()
	// OnPolicy returns the handler's policy for warnings, so that it also applies to those that the subscriber logs.
	OnPolicy func() *logline.Policy
	// HasInbox reports whether the handler that subscribes has an inbox.
	HasInbox func() bool
	// CannotRequeue reports whether every nack can remove a message from its queue. A subscriber can inspect only
	// itself, whereas this callback also considers the properties that its wrappers declare.
	CannotRequeue func() bool
	// Interrupt returns a context that is canceled when the router stops waiting for the handlers; see [InterruptIn].
	Interrupt func() context.Context

	pauses *pauses.Cache // see [SharePauses]
}

func handshakeIn(ctx context.Context) *Handshake {
	h, _ := ctx.Value(handshakeKey{}).(*Handshake)
	return h
}

// cannotRequeue reports whether every nack can remove a message from its queue, according to the traits of the
// inner subscriber or to the router, which also knows the outer wrappers.
func cannotRequeue(ctx context.Context, inner *Traits) bool {
	if inner.CannotRequeue() {
		return true
	}

	h := handshakeIn(ctx)
	return h != nil && h.CannotRequeue != nil && h.CannotRequeue()
}

// PolicyIn returns the policy for the warnings about a subscription, or nil without a router.
func PolicyIn(ctx context.Context) *logline.Policy {
	if h := handshakeIn(ctx); h != nil && h.OnPolicy != nil {
		return h.OnPolicy()
	}
	return nil
}

// HasInbox reports whether the handler that subscribes with ctx has an inbox. It returns false without a router.
func HasInbox(ctx context.Context) bool {
	h := handshakeIn(ctx)
	return h != nil && h.HasInbox != nil && h.HasInbox()
}

// MeterProviderIn returns the router's meter provider, or nil.
func MeterProviderIn(ctx context.Context) metric.MeterProvider {
	if h := handshakeIn(ctx); h != nil {
		return h.MeterProvider
	}
	return nil
}

// ClaimsIn returns the router's collection of queues, or nil without a router.
func ClaimsIn(ctx context.Context) *health.Claims {
	if h := handshakeIn(ctx); h != nil {
		return h.Claims
	}
	return nil
}

// InterruptIn returns a context that is canceled when the router stops waiting for the subscription's
// handlers. A subscriber must not add its own grace period after that. Without a router, the context is
// never canceled.
func InterruptIn(ctx context.Context) context.Context {
	if h := handshakeIn(ctx); h != nil && h.Interrupt != nil {
		return h.Interrupt()
	}
	return context.Background()
}

type handshakeKey struct{}

// WithHandshake returns a copy of ctx that carries h, to be passed to Subscribe.
func WithHandshake(ctx context.Context, h *Handshake) context.Context {
	return context.WithValue(ctx, handshakeKey{}, h)
}

// ReportInbox tells the router, through the [Handshake] in ctx if there is one, that this subscription reads the inbox
// table for consumer and topic.
//
// It returns ctx without the Handshake, so that code that runs under the result cannot call this subscription's
// callbacks. The caller must read what it needs, such as [InterruptIn], from the original ctx.
func ReportInbox(ctx context.Context, consumer, topic string) context.Context {
	if h := handshakeIn(ctx); h != nil {
		h.OnInbox(consumer, topic)
	}
	return WithHandshake(ctx, nil)
}

// InboxPlan has the handler's settings that an inboxstore.Subscriber must obey.
type InboxPlan struct {
	// StartsLate is set if a delivered message may still wait for a place in the handler's in-flight limit. Its
	// delivery then does not mean that its handling has begun. The handler's stages report that moment by calling
	// delivery.Stored.RecordStart.
	StartsLate bool
	// TopicKey is the ordering key that the subscription's messages share if it delivers them one at a time, without
	// the application's ordering keys. The subscriber needs it to keep the order of messages that were stored under
	// other ordering settings. It is empty if the subscription uses no ordering keys.
	TopicKey string
}

// InboxPlanIn returns the function that reports the router's plan. Without a router, the plan is zero.
func InboxPlanIn(ctx context.Context) func() InboxPlan {
	if h := handshakeIn(ctx); h != nil && h.InboxPlan != nil {
		return h.InboxPlan
	}
	return func() InboxPlan { return InboxPlan{} }
}

// OfferDecoder gives the router a function that decodes a message again on replay. If OfferDecoder
// returns true, the subscriber must also deliver the messages that its marshaler cannot decode, so
// that the router can dead-letter them. It returns false if ctx has no [Handshake].
func OfferDecoder(ctx context.Context, d Decoder) bool {
	h := handshakeIn(ctx)
	return h != nil && h.OnDecoder(d)
}

// ReportDefaultInFlight tells the router that the application has not set the subscriber's in-flight
// limit, so messages from the inbox need not count toward it.
func ReportDefaultInFlight(ctx context.Context) {
	if h := handshakeIn(ctx); h != nil && h.OnDefaultInFlight != nil {
		h.OnDefaultInFlight()
	}
}
