package timeutil

import (
	"context"
	"time"
)

// WithGrace returns a context that has the values of ctx, and is canceled a grace period after ctx. If ctx is
// already canceled, that period begins now.
//
// It is for work that should finish although its caller was canceled, but that must not wait indefinitely. Call the
// returned function when that work ends.
func WithGrace(ctx context.Context, grace time.Duration) (context.Context, context.CancelFunc) {
	graceCtx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	stop := context.AfterFunc(ctx, func() {
		// AfterFunc runs this in its own goroutine. The sleep ends early if the work ends, which cancels graceCtx.
		Sleep(graceCtx, grace)
		cancel()
	})

	return graceCtx, func() {
		stop()
		cancel()
	}
}
