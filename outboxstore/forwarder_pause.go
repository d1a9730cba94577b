package outboxstore

import (
	"math/rand/v2"
	"time"
)

// grow doubles from low with every step, up to high, and takes 20 % more or less at random, so that
// what failed together does not come back together. It is never below 80 % of low nor above high.
func grow(low, high time.Duration, steps int) time.Duration {
	d := low
	for ; steps > 0 && d < high; steps-- {
		if d *= 2; d <= 0 { // more than a Duration holds
			d = high
		}
	}
	d = min(d, high)
	return min(high, d-d/5+rand.N(d/5*2+1))
}
