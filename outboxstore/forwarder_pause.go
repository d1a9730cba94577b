package outboxstore

import (
	"math/rand/v2"
	"time"
)

// grow returns an exponential backoff delay: low, doubled steps times and capped at high. It adds
// ±20% jitter so that operations that failed together are not retried together. The result is never
// below 80% of low or above high.
func grow(low, high time.Duration, steps int) time.Duration {
	d := low
	for ; steps > 0 && d < high; steps-- {
		if d *= 2; d <= 0 { // overflow
			d = high
		}
	}
	d = min(d, high)
	return min(high, d-d/5+rand.N(d/5*2+1))
}
