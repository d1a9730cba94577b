package delivery

import (
	"context"
	"fmt"
	"sync/atomic"

	"github.com/watermill-inbox/watermill-inbox/inbox"
)

// ErrPaused reports that the handler was not started because its consumer is paused.
var ErrPaused = fmt.Errorf("%w: the consumer is paused", inbox.ErrInterrupted)

// Pause is the state that the stages of a delivery share about a pause of its consumer.
type Pause struct {
	// Store makes middleware.Attempts store the message in the inbox instead of handling it. If it
	// cannot, it returns [ErrPaused].
	Store atomic.Bool
	// Watched is set if a stage outside the application's middlewares reads Stopped.
	Watched atomic.Bool
	// Stopped is set if a pause has stopped the delivery inside the application's middlewares.
	Stopped atomic.Bool
	// Nacked is set if the delivery ends because of a pause, so the nack is not a failure.
	Nacked atomic.Bool
}

// ReportStopped sets [Pause.Stopped] in the innermost watched delivery of ctx, and reports whether
// there is one. A middleware that changes the message can have added an unwatched delivery.
func ReportStopped(ctx context.Context) bool {
	for d := In(ctx); d != nil; d = In(d.Context) {
		if d.Pause.Watched.Load() {
			d.Pause.Stopped.Store(true)
			return true
		}
	}
	return false
}
