package modapi

import (
	"context"

	"github.com/ThreeDotsLabs/watermill/message"
	"go.opentelemetry.io/otel/metric"

	"github.com/watermill-inbox/watermill-inbox/internal/base/telemetry"
	"github.com/watermill-inbox/watermill-inbox/internal/consume/transport"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/pauses"
)

// The functions in this file reach the router through the context of Subscribe. They also work without a router.

// Described is embedded by a subscriber that states all its properties, so that nothing is inferred from its name.
type Described = transport.Described

// Describe returns the Described that s embeds.
func Describe(s message.Subscriber) Described { return transport.Describe(s) }

// RecordRules are a handler's settings that a subscriber of a partitioned log must obey.
type RecordRules = transport.RecordRules

// KeyFunc returns the ordering key of a message, or "" if it has none.
type KeyFunc = transport.KeyFunc

// OfferRecordOrder tells the router that the subscription keeps the order of each key. Subscriptions with
// the same source divide its records among them.
func OfferRecordOrder(ctx context.Context, source string) RecordRules {
	return transport.OfferRecordOrder(ctx, source)
}

// KeyQueues has one FIFO queue for each ordering key in use.
type KeyQueues[T any] = transport.KeyQueues[T]

// KeyEntry is an element of [KeyQueues].
type KeyEntry[T any] = transport.KeyEntry[T]

// OfferDecoder gives the router a function that decodes an [Unreadable] message on replay. If it returns
// true, the subscriber must deliver such messages.
func OfferDecoder(ctx context.Context, decode func(payload []byte, original string) (*message.Message, error)) bool {
	return transport.OfferDecoder(ctx, decode)
}

// Suspension tells a subscription when to stop consuming, because its consumer is paused.
type Suspension interface{ Active() bool }

// SuspensionTick is how often a waiting subscription checks its [Suspension].
const SuspensionTick = pauses.Tick

// OfferSuspension tells the router that the broker keeps the backlog of a paused consumer, and that a nack
// requeues a message. The subscriber must derive its message contexts from the returned context.
func OfferSuspension(ctx context.Context) (context.Context, Suspension) {
	s := &transport.Suspension{
		Safe:    true,
		Requeue: func(msg *message.Message) { msg.Nack() },
	}
	return transport.OfferSuspension(ctx, s), s
}

// ReportDefaultInFlight tells the router that the application has not set the subscriber's in-flight limit.
func ReportDefaultInFlight(ctx context.Context) { transport.ReportDefaultInFlight(ctx) }

// ObserveLag reports the lag of a subscription's partitions until stop is called. lag must not block.
// If provider is nil, it uses the router's.
func ObserveLag(
	ctx context.Context,
	provider metric.MeterProvider,
	group, topic string,
	lag func() map[int32]int64,
) (stop func()) {
	if provider == nil {
		provider = transport.MeterProviderIn(ctx)
	}
	return telemetry.ObserveLag(provider, group, topic, lag)
}
