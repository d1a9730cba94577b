package storage

import (
	"context"
	"time"
)

// A claim leases the next due rows of a queue for delivery. A throttled consumer must lease only the rows that its
// rate and concurrency limits allow. The types in this file let package router/throttle take over that decision,
// although the stores cannot import it. The queue receives the gate in [Options].

// A Gate replaces the claims of one inbox queue in one subscription. It decides which rows are leased,
// and when. Package router/throttle implements it. Its methods are not called concurrently.
type Gate interface {
	// Claim leases rows in a separate transaction, and returns their sequence numbers.
	Claim(ctx context.Context, claim GateClaim) (seqs []int64, err error)
	// Pace returns the timing of the claim that follows the last successful claim.
	Pace() ClaimTiming
}

// GateClaim holds the arguments of [Gate.Claim].
type GateClaim struct {
	// Owner names the claiming process, LeaseToken identifies the lease, and Lease is its duration.
	Owner, LeaseToken string
	Lease             time.Duration
	// FreeWorkers is the number of free workers, which limits the rows to deliver.
	FreeWorkers int
	// AdvanceMark tells the gate which rows can be new since its previous search, so that it need not read older index
	// entries again. The queue's "mark" is the time at which its next search resumes. Call AdvanceMark before each
	// search, with the database's current time, to which it advances the mark.
	//
	// from is the earliest due time of the rows that were added since the previous call. A row that commits late
	// can be older, so full is periodically true to request a search of all rows. Times are in microseconds.
	AdvanceMark func(now int64) (from int64, full bool)
	// ScanRow decodes a leased row, which has the required columns of the statement claim_bounded.
	ScanRow func(scan func(dest ...any) error) (seq int64, err error)
	// OnExpiredLease must be called for each row whose expired lease the claim has taken over; see
	// [Options.OnExpiredLease]. The subscriber ends the leases of those rows without delivering them.
	OnExpiredLease func(seq int64, started bool)
}

// ClaimTiming tells the queue when to run the next claim. Between Earliest and Latest, the claim runs as soon as a
// message arrives or a delivery finishes.
type ClaimTiming struct {
	Earliest time.Time // the claim waits at least until then
	Latest   time.Time // the claim runs by then without any event; zero if the queue's poll is enough
	// OnFinish lets a finished delivery cause the claim before Earliest.
	OnFinish bool
}
