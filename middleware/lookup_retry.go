package middleware

import (
	"context"
	"fmt"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/timeutil"
)

// retryLookup calls ask with backoff until it succeeds, ctx is canceled or closing is closed. It
// passes each error to say.
func retryLookup(ctx context.Context, closing <-chan struct{}, say func(error), ask func() error) error {
	for pause := time.Second; ; pause = min(2*pause, 10*time.Second) {
		err := ask()
		if err == nil {
			return nil
		}
		say(err)
		if !timeutil.Sleep(ctx, pause, closing) {
			return fmt.Errorf("%w: %w", inbox.ErrInterrupted, err)
		}
	}
}
