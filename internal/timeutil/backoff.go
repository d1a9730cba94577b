package timeutil

import (
	"math"
	"math/rand/v2"
	"time"

	"github.com/cenkalti/backoff/v5"
)

// NoLimit is the limit of a delay that keeps doubling.
const NoLimit time.Duration = math.MaxInt64

// Backoff returns the delays of a loop. They start at first and double up to limit, without jitter.
func Backoff(first, limit time.Duration) backoff.ExponentialBackOff {
	return backoff.ExponentialBackOff{InitialInterval: first, MaxInterval: limit, Multiplier: 2}
}

// Doubled returns first doubled n times, but at most limit. A negative n counts as 0.
//
// It is for a delay that follows from a count, such as a row's attempts. A loop uses [Backoff].
func Doubled(first, limit time.Duration, n int) time.Duration {
	n = max(n, 0)

	// Halving the limit cannot overflow, whereas doubling first can.
	if first > limit>>n {
		return limit
	}
	return first << n
}

// Jittered is like [Doubled], but adds ±20% jitter, so that operations that failed together are not retried together.
// The result is never below 80% of first or above limit.
func Jittered(first, limit time.Duration, n int) time.Duration {
	d := Doubled(first, limit, n)
	jitter := d / 5
	return min(limit, d-jitter+rand.N(2*jitter+1))
}
