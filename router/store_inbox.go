package router

import (
	"context"

	"go.opentelemetry.io/otel/metric"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/middleware"
)

// Inbox is the inbox store of a router: an [*inboxstore.Store].
//
// A wrapper must embed that, or this interface. The router calls the exported methods of this
// interface on the wrapper, and everything else on the store itself. A wrapper must therefore not
// change the keys that it passes on. See docs/behavior/middlewares-and-wrappers.md#store-wrappers.
type Inbox interface {
	middleware.ChainInbox
	inboxstore.Acceptor
	Check(ctx context.Context) error
	Purge(ctx context.Context, keep inboxstore.Retention, limit int) (int64, error)
	Observe(provider metric.MeterProvider, consumers func() []string) (stop func())
}
