package outboxstore

import (
	"context"
	"time"
)

// Source is the outbox interface that a [Forwarder] uses. [Store] and [Memory] implement it. See
// [Store] for the documentation of each method.
//
// A wrapper must pass on the contexts that it receives, because they carry the forwarder's
// [TopicFilter] and the paused topics. If Claim returns rows of an excluded or paused topic, the
// forwarder releases them unpublished and logs a warning.
//
// A wrapper that changes a [Claimed] or a [Rejection] should change a copy instead of building a new
// value. Otherwise unclassified errors count toward the default limit of 5 rejections, as they do
// with a Source that does not wrap a store.
//
// A Source that does not wrap a store supports pauses if it has a method like [Store.Pauses].
type Source interface {
	Claim(ctx context.Context, request ClaimRequest) ([]Claimed, error)
	Complete(ctx context.Context, leases []Lease, keep bool) (int, error)
	Release(ctx context.Context, releases []Release) (int, error)
	Renew(ctx context.Context, leases []Lease, lease time.Duration) (int, error)
	Reject(ctx context.Context, rejections []Rejection) (int, error)
	Wake() <-chan struct{}
}
