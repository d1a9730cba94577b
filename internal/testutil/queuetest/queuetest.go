// Package queuetest lets tests observe or replace the operations that an outbox does not export. It also lets
// them drive an inbox queue without a subscriber.
package queuetest

import (
	"context"
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/backend"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/storeapi"
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// Protocol has the operations that an outbox does not export.
type Protocol struct{ store outboxstore.Source }

// Of returns the protocol of store, which must have passed its Validate method.
func Of(store outboxstore.Source) Protocol { return Protocol{store: store} }

// Renew is [storeapi.OutboxProtocol.Renew].
func (p Protocol) Renew(ctx context.Context, leases []outboxstore.Lease, lease time.Duration) (int, error) {
	list := make([]storage.Lease, len(leases))
	for i, l := range leases {
		list[i] = l
	}
	return storeapi.OutboxOf(p.store).Renew(ctx, list, lease)
}

// Reject is [storeapi.OutboxProtocol.Reject].
func (p Protocol) Reject(ctx context.Context, rejections []storage.Rejection) (int, error) {
	return storeapi.OutboxOf(p.store).Reject(ctx, rejections)
}

// WakeUp is [storeapi.OutboxProtocol.WakeUp].
func (p Protocol) WakeUp() { storeapi.OutboxOf(p.store).WakeUp() }

// WithOptions returns request with the fields that only the library sets.
func WithOptions(request outboxstore.ClaimRequest, opts storage.ClaimOptions) outboxstore.ClaimRequest {
	backend.Set(&request, opts)
	return request
}

// A Renewer is a test's wrapper of an outbox that handles the renewals of leases.
type Renewer interface {
	outboxstore.Source
	Renew(ctx context.Context, leases []outboxstore.Lease, lease time.Duration) (int, error)
}

// A Rejecter is a test's wrapper of an outbox that handles rejections.
type Rejecter interface {
	outboxstore.Source
	Reject(ctx context.Context, rejections []storage.Rejection) (int, error)
}

// Intercept returns a source through which a forwarder also calls the Renew method of a [Renewer], and the Reject method of
// a [Rejecter]. Those methods reach the store with [Of].
func Intercept(wrapper outboxstore.Source) outboxstore.Source {
	api := storeapi.OutboxOf(wrapper)
	api.OutboxProtocol = protocol{OutboxProtocol: api.OutboxProtocol, wrapper: wrapper}
	return intercepted{OutboxHandle: api.Handle(), nested: nested{wrapper}}
}

// intercepted embeds the source one level deeper than the handle, so that the handle's method wins.
type intercepted struct {
	storeapi.OutboxHandle
	nested
}

type nested struct{ outboxstore.Source }

type protocol struct {
	storeapi.OutboxProtocol
	wrapper outboxstore.Source
}

func (p protocol) Renew(ctx context.Context, leases []storage.Lease, lease time.Duration) (int, error) {
	renewer, ok := p.wrapper.(Renewer)
	if !ok {
		return p.OutboxProtocol.Renew(ctx, leases, lease)
	}

	list := make([]outboxstore.Lease, len(leases))
	for i, l := range leases {
		list[i] = l
	}
	return renewer.Renew(ctx, list, lease)
}

func (p protocol) Reject(ctx context.Context, rejections []storage.Rejection) (int, error) {
	if rejecter, ok := p.wrapper.(Rejecter); ok {
		return rejecter.Reject(ctx, rejections)
	}
	return p.OutboxProtocol.Reject(ctx, rejections)
}
