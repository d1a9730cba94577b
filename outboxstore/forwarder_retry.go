package outboxstore

import "time"

const (
	defaultMaxRejections = 5
	// unclassifiedWindow is how long a row is retried after unclassified errors by default. It is
	// close to the total of the inbox's default backoff schedule.
	unclassifiedWindow = 3 * time.Hour
)

// retryPolicy is the backoff and the limit for one class of publish errors.
type retryPolicy struct {
	low, high time.Duration // bounds of the backoff
	limit     int           // the row's rejection count at which an error of this class makes it dead

	exempt       int  // earlier rejections that do not advance the backoff; limit includes them
	unclassified bool // errors of this class are counted separately
}

// rejectedPolicy returns the policy for [ErrRejected] and for publisher panics. unclassified is the
// number of the row's earlier unclassified errors, which do not count toward the default limit.
func (c ForwarderConfig) rejectedPolicy(unclassified int) retryPolicy {
	p := retryPolicy{low: c.MinRetry, high: c.MaxRetry, limit: c.MaxRejections}
	if p.limit == 0 {
		p.limit, p.exempt = defaultMaxRejections+unclassified, unclassified
	}
	return p
}

// unclassifiedPolicy returns the policy for unclassified errors that count as rejections.
//
// The table stores a count but not the time of the first failure, so the default limit is the
// number of retries that fit into [unclassifiedWindow].
func (c ForwarderConfig) unclassifiedPolicy() retryPolicy {
	if c.MaxRejections != 0 {
		return c.rejectedPolicy(0)
	}
	// minLimit matters only if MinRetry is so long that few retries fit into unclassifiedWindow. 16
	// attempts span 15 × MinRetry, as do the five attempts with doubling delays that ErrRejected
	// gets by default.
	const minLimit = 16
	high := c.outage().MaxPartialBackoff()
	return retryPolicy{low: c.MinRetry, high: high, limit: max(minLimit, int(unclassifiedWindow/high)), unclassified: true}
}
