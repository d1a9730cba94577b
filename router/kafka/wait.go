package kafka

import (
	"context"
	"time"
)

// sleep waits for d, and reports whether it has elapsed. It returns early if ctx is canceled.
func sleep(ctx context.Context, d time.Duration) bool { return sleepOrWake(ctx, d, nil) }

// sleepOrWake is like sleep, but a signal on wake also ends it early. wake may be nil.
func sleepOrWake(ctx context.Context, d time.Duration, wake <-chan struct{}) bool {
	select {
	case <-time.After(d):
		return true
	case <-ctx.Done():
	case <-wake:
	}
	return false
}

// isClosed reports whether c is closed, without blocking. Nothing may be sent on c.
func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// signal wakes the receiver of c, without blocking. c has a buffer of 1, so signals are combined.
func signal(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
