package outboxstore

import (
	"context"
	"fmt"
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/backend"
	"github.com/watermill-inbox/watermill-inbox/internal/queue"
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
)

// Lease identifies a leased row and the claim that leased it.
type Lease struct {
	// Seq is the row's sequence number.
	Seq int64
	// Receipt is the lease token, an opaque value that is new for every claim. Do not log it.
	Receipt string
}

// String describes the row without the lease token.
func (l Lease) String() string { return fmt.Sprintf("outbox row %d", l.Seq) }

// GoString returns the same text as String, so that %#v does not print the lease token.
func (l Lease) GoString() string { return l.String() }

// Release describes a lease to end with [Store.Release].
type Release struct {
	Lease Lease
	// Delay is the time until the row is due again. If it is 0, the row keeps its due time and
	// therefore its position in the claim order.
	Delay time.Duration

	outageError string // why the publish has failed, if it did; see [outageReason]

	//lint:ignore U1000 package backend reaches the field through its promoted methods
	releaseOptions
}

// releaseOptions holds the fields of a [Release] that only the library sets.
type releaseOptions = backend.Handle[storage.ReleaseOptions]

// Complete marks rows that [Store.Claim] has leased as published, and returns the number of rows
// changed. If keep is true, the rows are retained until they are purged, so that duplicates are
// still detected. Otherwise they are deleted.
//
// The following rules apply to Complete and [Store.Release]:
//
//   - They update only the rows whose lease token still matches.
//   - They use one transaction, except that Complete may use two. It can be repeated after an error.
//   - They return a [*LeaseLostError] that lists any other rows.
//   - They ignore the cancellation of ctx, and time out after 10 seconds.
func (s *Store) Complete(ctx context.Context, leases []Lease, keep bool) (int, error) {
	if err := s.Validate(); err != nil {
		return 0, err
	}

	n, err := s.queue.Complete(ctx, convertLeases[queue.Lease](leases), keep)
	return n, publicLeaseError(err)
}

// Release ends leases without counting a rejection, so that the rows can be claimed again. It
// returns the number of rows changed. See [Store.Complete] for the handling of lost leases.
func (s *Store) Release(ctx context.Context, releases []Release) (int, error) {
	if err := s.Validate(); err != nil {
		return 0, err
	}

	list := make([]queue.Release, len(releases))
	for i, r := range releases {
		list[i] = queue.Release{Lease: r.Lease, Delay: r.Delay, Reason: r.outageError, Options: backend.Of(r)}
	}

	n, err := s.queue.Release(ctx, list)
	return n, publicLeaseError(err)
}

// validateRenewal returns an error if lease is too short for the database's clock.
func validateRenewal(lease time.Duration) error {
	if lease < time.Millisecond {
		return fmt.Errorf("outboxstore: renew: the lease must be at least 1ms, got %s", lease)
	}
	return nil
}
