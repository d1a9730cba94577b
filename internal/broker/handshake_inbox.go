package broker

import (
	"context"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"go.opentelemetry.io/otel/metric"
)

// InboxSettings is inboxstore.SubscriberConfig, which this package cannot import. The two types are converted into
// each other, so they must have the same fields in the same order.
type InboxSettings struct {
	Consumer           string
	Workers            int
	Batch              int
	BatchBytes         int64
	Poll               time.Duration
	Lease              time.Duration
	HandleTimeout      time.Duration
	MinRetry, MaxRetry time.Duration
	CloseTimeout       time.Duration
	Logger             watermill.LoggerAdapter
	MeterProvider      metric.MeterProvider
}

// InheritInboxSettings returns the settings of an inboxstore.Subscriber, with the router's value for each field that
// own leaves unset. Without a router, it returns own. It fails if own contradicts the handler's settings.
func InheritInboxSettings(ctx context.Context, own InboxSettings) (InboxSettings, error) {
	if h := handshakeIn(ctx); h != nil && h.OnInboxSettings != nil {
		return h.OnInboxSettings(own)
	}
	return own, nil
}

// EndingIn returns a channel that is closed when the router stops passing the subscription's messages to their handler.
// The router cancels the context of Subscribe only later, when the running handlers have finished. Without a router,
// the channel is nil.
func EndingIn(ctx context.Context) <-chan struct{} {
	if h := handshakeIn(ctx); h != nil && h.Ending != nil {
		return h.Ending()
	}
	return nil
}

// IsEndingIn returns a function that reports whether the router has begun to end the subscription. From then on, the
// router nacks the messages that their handler has not received. Those nacks can precede both the signal of [EndingIn]
// and the cancellation of ctx. Without a router, the function reports false.
func IsEndingIn(ctx context.Context) func() bool {
	if h := handshakeIn(ctx); h != nil && h.IsEnding != nil {
		return h.IsEnding()
	}
	return func() bool { return false }
}
