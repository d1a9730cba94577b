package outboxstore

import (
	"context"
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/delivery/storeapi"
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
)

// sqlProtocol is the [storeapi.OutboxProtocol] of a [Store]. It is a separate type, so that the store does not export
// its methods.
type sqlProtocol struct{ store *Store }

func (p sqlProtocol) Renew(ctx context.Context, leases []storage.Lease, lease time.Duration) (int, error) {
	if err := validateRenewal(lease); err != nil {
		return 0, err
	}
	if err := p.store.Validate(); err != nil {
		return 0, err
	}

	n, err := p.store.queue.Renew(ctx, leases, lease)
	return n, publicLeaseError(err)
}

func (p sqlProtocol) Reject(ctx context.Context, rejections []storage.Rejection) (int, error) {
	if err := p.store.Validate(); err != nil {
		return 0, err
	}

	n, err := p.store.queue.Reject(ctx, rejections)
	return n, publicLeaseError(err)
}

func (p sqlProtocol) ExamineKeys(keys []string) { p.store.queue.Cursors().EnqueueKeys(keys) }
func (p sqlProtocol) Wake() <-chan struct{}     { return p.store.queue.Wake() }
func (p sqlProtocol) WakeUp()                   { p.store.queue.WakeUp() }

func (p sqlProtocol) Collect(ctx context.Context) (context.Context, storeapi.Collected) {
	return collect(ctx, p.store)
}
