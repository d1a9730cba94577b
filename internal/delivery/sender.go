package delivery

import (
	"context"

	"github.com/watermill-inbox/watermill-inbox/internal/knownid"
)

// This file tells the stores which run of a handler has called them. A run lasts from [Effects.Begin] until
// [Delivery.LeaveUnit], so it includes the insert of the handler's returned messages. The application's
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
//
// It also returns nil in a batch of several messages, whose transaction then has the record. A batch handler sends with
// the contexts of several deliveries, and its returned messages belong to none of them. If two of its messages cause a
// conflict only together, each succeeds when it runs alone.
func SentByRun(ctx context.Context) *knownid.Sent {
	d := runningIn(ctx)
	if d == nil || batchIn(ctx) != nil {
		return nil
	}
	return &d.effects.sent
}

// RecordConflict records a refusal, because a store has rejected a message that was sent with ctx; see
// [Delivery.RecordRefusal]. It does not fail the run, so a handler can tolerate the error.
func RecordConflict(ctx context.Context) {
	// A dead hook that has failed must run again. The context of a batch does not tell which message is at fault. If
	// the batch fails, that message runs alone, and its conflict is recorded then.
	if HandlingIn(ctx).Mode == InDeadHook || batchIn(ctx) != nil {
		return
	}

	FromContext(ctx).RecordRefusal()
}

// batchIn returns the run of ctx if it handles a batch of several messages, and otherwise nil. No other run with the
// mode InTransaction has a Handling in its context.
func batchIn(ctx context.Context) *Handling {
	h, _ := ctx.Value(handlingKey{}).(*Handling)
	if h == nil || h.Mode != InTransaction || FromContext(h) != FromContext(ctx) {
		return nil
	}
	return h
}
