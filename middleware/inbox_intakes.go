package middleware

import (
	"context"

	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
)

// newWriteWatch returns the watch for a run of the consumer's handler in the transaction of ctx. It returns nil if that
// handler is not expected to call throttle.Intake; see [delivery.IntakeCallers].
func (i *inboxMiddleware) newWriteWatch(ctx context.Context, consumer string) *delivery.WriteWatch {
	if i.intakes == nil || !i.intakes.Callers().BeginRun(consumer) {
		return nil
	}
	return delivery.NewWriteWatch(ctx, i.intakes)
}
