package outboxstore

import (
	"context"
	"errors"
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/backend"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/storeapi"
	"github.com/watermill-inbox/watermill-inbox/internal/queue"
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
)

// engineSource lets an engine drive an outbox. It implements [queue.Source], and only converts between this package's
// public types and those of package queue. It calls the exported methods on the application's value, so that a wrapper
// sees those calls.
type engineSource struct {
	store         Source
	keepCompleted bool // see [Store.Complete]
}

func (s engineSource) Claim(ctx context.Context, r queue.ClaimRequest) ([]*queue.Row, error) {
	// Without a wrapper, the rows need not be converted to the public type and back.
	if store, unwrapped := s.store.(*Store); unwrapped {
		return store.claimRows(ctx, r)
	}

	request := ClaimRequest{Owner: r.Owner, Limit: r.Limit, Lease: r.Lease, PerKey: r.PerKey, MaxBytes: r.MaxBytes}
	backend.Set(&request, r.Options)

	claimed, err := s.store.Claim(ctx, request)
	if err != nil {
		return nil, err
	}

	rows := make([]*queue.Row, len(claimed))
	for i := range claimed {
		c := &claimed[i]
		rows[i] = &queue.Row{
			Lease:        c.Lease,
			Envelope:     c.Envelope.asRow(),
			Until:        c.Until,
			Bytes:        c.bytes(),
			Fault:        c.Fault,
			Attempt:      c.Attempt,
			Rejections:   c.Rejections,
			Unclassified: c.unclassifiedRejections,
		}
	}

	return rows, nil
}

func (s engineSource) Complete(ctx context.Context, leases []queue.Lease) error {
	_, err := s.store.Complete(ctx, convertLeases[Lease](leases), s.keepCompleted)
	return engineError(err)
}

func (s engineSource) Reject(ctx context.Context, rejections []storage.Rejection) error {
	_, err := storeapi.OutboxOf(s.store).Reject(ctx, rejections)
	return engineError(err)
}

func (s engineSource) Release(ctx context.Context, releases []queue.Release) error {
	list := make([]Release, len(releases))
	for i, r := range releases {
		list[i] = Release{Lease: r.Lease, Delay: r.Delay, outageError: r.Reason}
		backend.Set(&list[i], r.Options)
	}

	_, err := s.store.Release(ctx, list)
	return engineError(err)
}

func (s engineSource) Renew(ctx context.Context, leases []queue.Lease, d time.Duration) error {
	_, err := storeapi.OutboxOf(s.store).Renew(ctx, leases, d)
	return engineError(err)
}

func (s engineSource) Wake() <-chan struct{} { return storeapi.OutboxOf(s.store).Wake() }

// engineError wraps a [*LeaseLostError] in the type that the engine knows. It returns any other error unchanged.
func engineError(err error) error {
	var lost *LeaseLostError
	if !errors.As(err, &lost) {
		return err
	}
	return &queue.LostLeasesError{Op: lost.Op, Asked: lost.Asked, Leases: convertLeases[queue.Lease](lost.Lost), Cause: err}
}

// convertLeases converts between the public and the internal type of leases.
func convertLeases[To, From Lease | storage.Lease](leases []From) []To {
	converted := make([]To, len(leases))
	for i, l := range leases {
		converted[i] = To(l)
	}
	return converted
}
