package outboxstore

import (
	"context"
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/storage"
)

// This file implements [storeapi.OutboxProtocol]. The methods belong to separate types, so that the stores do not export them.

// sqlProtocol is the protocol of a [Store].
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
func (p sqlProtocol) WakeAtCursors()            { p.store.queue.WakeAtCursors() }

func (p sqlProtocol) Collect(ctx context.Context) (context.Context, func(context.Context) error) {
	return collect(ctx, p.store)
}

// memoryProtocol is the protocol of a [Memory]. It has no cursors, so each of its claims searches all rows. Renew and
// Reject are in memory_lease.go.
type memoryProtocol struct{ *Memory }

func (m memoryProtocol) ExamineKeys([]string)  {}
func (m memoryProtocol) Wake() <-chan struct{} { return m.wake }
func (m memoryProtocol) WakeUp()               { m.wake.signal() }
func (m memoryProtocol) WakeAtCursors()        { m.wake.signal() }

func (m memoryProtocol) Collect(ctx context.Context) (context.Context, func(context.Context) error) {
	return collect(ctx, m.Memory)
}
