package storage

import (
	"context"
	"time"
)

// A Gate replaces the claims of one SQL inbox queue in one subscription. It decides which rows are leased,
// and when. Package router/throttle implements it. Its methods are not called concurrently.
type Gate interface {
	// Claim leases rows in a separate transaction, and returns their sequence numbers.
	Claim(ctx context.Context, claim GateClaim) (seqs []int64, err error)
	// Pace returns the timing of the claim that follows the last successful claim.
	Pace() Pace
}

// GateClaim holds the arguments of [Gate.Claim].
type GateClaim struct {
	Owner, Receipt string
	Lease          time.Duration
	// Workers is the number of free workers, which limits the rows to deliver.
	Workers int
	// Mark moves the queue's mark, where its next search resumes, to the database's time now. Call it before
	// each search. from is the earliest due time of the rows that were added since the previous call. It is
	// only a hint, so full periodically requests a search of all rows. Times are in microseconds.
	Mark func(now int64) (from int64, full bool)
	// Read decodes a leased row, which has the required columns of the statement claim_bounded.
	Read func(scan func(dest ...any) error) (seq int64, err error)
	// Expired is [Options.Expired]. The subscriber ends the leases of those rows without delivering them.
	Expired func(seq int64, started bool)
}

// Pace is the timing of a claim. Between its two times, a new message or a finished delivery causes the claim.
type Pace struct {
	Earliest time.Time // the claim waits at least until then
	Latest   time.Time // the claim runs by then without any event; zero if the queue's poll is enough
	// OnFinish lets a finished delivery cause the claim before Earliest.
	OnFinish bool
}
