package queue

import (
	"context"
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/storage"
)

// A Source is a table of messages from which an engine leases rows.
//
// Complete, Reject, Release and Renew change only the rows whose lease token still matches. They report the other rows
// in a [*LostLeasesError].
type Source interface {
	// Claim leases due rows. It returns the rows of an ordering key in their order.
	Claim(ctx context.Context, request ClaimRequest) ([]*Row, error)

	// Complete finishes rows.
	Complete(ctx context.Context, leases []Lease) error

	// Reject counts a failure of each row, which is then retried after a delay or becomes dead.
	Reject(ctx context.Context, rejections []storage.Rejection) error

	// Release ends leases without counting a failure.
	Release(ctx context.Context, releases []Release) error

	// Renew makes leases last for d from now.
	Renew(ctx context.Context, leases []Lease, d time.Duration) error

	// Wake returns a channel that receives a value when this process has made rows claimable.
	Wake() <-chan struct{}
}

// ClaimRequest holds the parameters of [Source.Claim].
type ClaimRequest struct {
	Owner         string // stored in the leased rows, for information
	Limit, PerKey int    // the maximum number of rows, in all and for one ordering key
	MaxBytes      int64  // the row that reaches this total size is the last one leased
	Lease         time.Duration
	Options       storage.ClaimOptions
}

// Lease identifies a leased row and the claim that leased it. Never log its Receipt, which is the lease token.
type Lease = storage.Lease

// Release describes a lease to end with [Source.Release].
type Release struct {
	Lease   Lease
	Delay   time.Duration // until the row is due again; with 0, it keeps its due time and its place in the claim order
	Reason  string        // if not empty, it is stored as the row's last error
	Options storage.ReleaseOptions
}

// LostLeasesError lists the rows that a write has skipped because their leases were lost. The other rows were updated.
type LostLeasesError struct {
	Leases []Lease
	Err    error // the store's error
}

// Error returns the text of the store's error.
func (e *LostLeasesError) Error() string { return e.Err.Error() }

// Unwrap returns the store's error.
func (e *LostLeasesError) Unwrap() error { return e.Err }
