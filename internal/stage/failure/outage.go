package failure

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/timeutil"
)

// WriteTimeout limits a write that records a failure. Such a write continues after the delivery's
// context is canceled. The timeout allows for waiting on a busy connection pool.
const WriteTimeout = 30 * time.Second

// RetryLookup calls lookUp with backoff until it succeeds, and passes its errors to logError. If ctx is canceled or
// closing is closed first, it returns [inbox.ErrInterrupted], so that the delivery counts as no attempt.
func RetryLookup(ctx context.Context, closing <-chan struct{}, logError func(error), lookUp func() error) error {
	const (
		firstDelay = time.Second
		maxDelay   = 10 * time.Second
	)

	delays := timeutil.Backoff(firstDelay, maxDelay)
	for {
		err := lookUp()
		if err == nil {
			return nil
		}

		if !errors.Is(ctx.Err(), context.Canceled) { // a canceled delivery is not a database failure
			logError(err)
		}
		if !timeutil.Sleep(ctx, delays.NextBackOff(), closing) {
			return fmt.Errorf("%w: %w", inbox.ErrInterrupted, err)
		}
	}
}
