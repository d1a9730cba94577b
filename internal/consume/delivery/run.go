package delivery

import (
	"context"

	"github.com/watermill-inbox/watermill-inbox/internal/base/knownid"
)

// This file tells the stores which run of a handler has called them. A run lasts from [Effects.Begin] until
// [Delivery.RecordInnerResult], so it includes the insert of the handler's returned messages. The application's
// middlewares, a dead hook, and a goroutine that outlives the handler have the delivery's context too, but are not part
// of a run.

// runningIn returns the delivery of ctx if a run of its handler is in progress, and otherwise nil.
func runningIn(ctx context.Context) *Delivery {
	if d := FromContext(ctx); d != nil && d.effects.inRun.Load() {
		return d
	}
	return nil
}

// SentByRun returns the record of the messages that the run of ctx has published, or nil if ctx belongs to no run.
func SentByRun(ctx context.Context) *knownid.Sent {
	if d := runningIn(ctx); d != nil {
		return &d.effects.sent
	}
	return nil
}

// RecordConflict records a refusal, because a store has rejected a message that was sent with ctx; see
// [Delivery.RecordRefusal]. It does not fail the run, so a handler can tolerate the error.
func RecordConflict(ctx context.Context) {
	handling := HandlingIn(ctx)

	// A dead hook that has failed must run again. The context of a batch does not tell which message is at fault. If
	// the batch fails, that message runs alone, and its conflict is recorded then.
	if handling.Mode == InDeadHook || handling.isBatch(ctx) {
		return
	}

	FromContext(ctx).RecordRefusal()
}

// isBatch reports whether h, the result of [HandlingIn] for ctx, describes a batch of several messages. No other run
// with the mode InTransaction has a Handling in its context.
func (h *Handling) isBatch(ctx context.Context) bool {
	return h.Mode == InTransaction && ctx.Value(handlingKey{}) == any(h)
}
