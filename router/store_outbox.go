package router

import (
	"context"

	"go.opentelemetry.io/otel/metric"

	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// Outbox is the outbox store of a router: an [*outboxstore.Store], or a type that embeds that or an
// Outbox.
type Outbox interface {
	middleware.Collector
	outboxstore.Source
	Check(ctx context.Context) error
	Purge(ctx context.Context, policy outboxstore.PurgePolicy) (int64, error)
	Observe(provider metric.MeterProvider) (stop func())
}
