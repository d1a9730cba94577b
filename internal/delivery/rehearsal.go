package delivery

import (
	"context"
	"slices"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
)

// Rehearsal has the hooks with which package routertest interrupts a delivery just before its commit, and runs it
// again. A delivery in production has none.
type Rehearsal struct {
	// InsideMiddlewares runs directly inside the application's middlewares. next is the remaining stages and the handler.
	InsideMiddlewares func(msg *message.Message, next message.HandlerFunc) ([]*message.Message, error)
	// AtCommit runs in the transaction that marks key as processed, after all of its writes. An error rolls that
	// transaction back. AtCommit does not run in a transaction of several messages.
	AtCommit func(ctx context.Context, key inbox.Key) error
}

// Rehearsal returns the hooks from [Delivery.SetRehearsal], or nil. d may be nil.
func (d *Delivery) Rehearsal() *Rehearsal {
	if d == nil {
		return nil
	}
	return d.rehearsal.Load()
}

// SetRehearsal sets the hooks of the delivery's later runs. nil removes them.
func (d *Delivery) SetRehearsal(r *Rehearsal) { d.rehearsal.Store(r) }

// RehearsalStage is the middleware that calls [Rehearsal.InsideMiddlewares] if the delivery is being rehearsed.
func RehearsalStage(next message.HandlerFunc) message.HandlerFunc {
	return func(msg *message.Message) ([]*message.Message, error) {
		if r := FromContext(msg.Context()).Rehearsal(); r != nil {
			return r.InsideMiddlewares(msg, next)
		}
		return next(msg)
	}
}

// RehearseCommit calls [Rehearsal.AtCommit] if the delivery of ctx is being rehearsed.
func RehearseCommit(ctx context.Context, key inbox.Key) error {
	if r := FromContext(ctx).Rehearsal(); r != nil {
		return r.AtCommit(ctx, key)
	}
	return nil
}

// Checkpoint returns a function that makes d forget the results and keys of all runs after this call. A rehearsal calls
// that function after its interruption, which the outer stages would otherwise take for a failure.
func (d *Delivery) Checkpoint() (forgetLaterRuns func()) {
	d.mu.Lock()
	defer d.mu.Unlock()

	earlierRuns := slices.Clone(d.journal.runs)
	confirmedKey := d.confirmedKey

	return func() {
		d.mu.Lock()
		defer d.mu.Unlock()

		d.journal.runs = slices.Clone(earlierRuns)
		d.confirmedKey = confirmedKey
	}
}
