package queue

import (
	"context"
	"errors"
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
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

// SetDefaultsAndValidate applies the defaults of outboxstore.ClaimRequest to r. It returns the validation errors, joined,
// each of which starts with packageName.
func (r *ClaimRequest) SetDefaultsAndValidate(packageName string) error {
	if r.PerKey == 0 {
		r.PerKey = r.Limit
	}
	if r.MaxBytes == 0 {
		r.MaxBytes = math.MaxInt64
	}

	var errs []error
	if r.MaxBytes < 0 {
		errs = append(errs, fmt.Errorf("%s: ClaimRequest.MaxBytes must not be negative, got %d; use 0 for no limit", packageName, r.MaxBytes))
	}
	if r.Owner == "" || len(r.Owner) > inbox.MaxID {
		errs = append(errs, fmt.Errorf("%s: ClaimRequest.Owner must be 1 to %d bytes long, got %d", packageName, inbox.MaxID, len(r.Owner)))
	}
	if r.Limit < 1 || r.PerKey < 1 {
		errs = append(errs, fmt.Errorf("%s: ClaimRequest.Limit and PerKey must be at least 1, got %d and %d; a PerKey of 0 defaults to Limit", packageName, r.Limit, r.PerKey))
	}
	if r.Lease < time.Millisecond {
		errs = append(errs, fmt.Errorf("%s: ClaimRequest.Lease must be at least 1ms, got %s", packageName, r.Lease))
	}

	return errors.Join(errs...)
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
	Op     string // "complete", "release", "renew" or "reject"
	Asked  int    // the number of leases in the write
	Leases []Lease

	// Cause is the error of an outbox's public method, for which the application can test. It is otherwise nil.
	Cause error
}

// Error returns the text of Cause, if there is one. Otherwise it names the operation and the number of skipped rows. It
// lists only the first few sequence numbers, because an operation can cover a whole claim.
func (e *LostLeasesError) Error() string {
	if e.Cause != nil {
		return e.Cause.Error()
	}

	const shown = 5
	var seqs []string
	for _, l := range e.Leases[:min(shown, len(e.Leases))] {
		seqs = append(seqs, fmt.Sprint(l.Seq))
	}

	more := ""
	if len(e.Leases) > shown {
		more = ", …"
	}

	return fmt.Sprintf("the lease was lost: %s skipped %d of %d rows (seq %s%s)",
		e.Op, len(e.Leases), e.Asked, strings.Join(seqs, ", "), more)
}

// GoString returns the same text as Error, so that %#v does not print the lease tokens.
func (e *LostLeasesError) GoString() string { return e.Error() }

// Unwrap returns Cause.
func (e *LostLeasesError) Unwrap() error { return e.Cause }
