package inboxstore

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/optional"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// A handler can erase its own tenant. Erase cannot wait for that handler, and must not cancel its
// message. The handler's own messages are therefore erased by the transaction that finishes them.

// caller is the handler or dead hook that has called Erase.
type caller struct {
	*delivery.Handling
	ctx context.Context // may carry a transaction
	own []holder        // its messages that the erasure may select; empty if no handler is the caller
}

// callerOf returns the handler to which ctx belongs, if it uses work.
func callerOf(ctx context.Context, work *uow.UnitOfWork, e inbox.Erasure) caller {
	c := caller{Handling: delivery.HandlingIn(ctx), ctx: ctx}
	if c.Work != work && (c.Mode == delivery.InLease || !optional.InTransaction(ctx, work)) {
		return c
	}
	// The later handlers of a shared transaction must not start with an erased message, and the
	// outbox's Erase could not see the output of the earlier ones.
	if c.Mode == delivery.InShared && !e.DryRun {
		c.RequireSeparate()
	}
	for _, key := range c.Keys() {
		m := holder{key.Consumer, key.MessageID}
		if (e.Consumer == "" || e.Consumer == m.consumer) && (e.MessageID == "" || e.MessageID == m.id) && !slices.Contains(c.own, m) {
			c.own = append(c.own, m)
		}
	}
	return c
}

// errYield ends a handler's erasure, so that its rollback releases its own message.
var errYield = fmt.Errorf("another handler locks one of the messages; return this error, so that the erasure is retried: %w", inbox.ErrInFlight)

// yieldsTo reports whether the caller stops if m stays locked. Handlers that erase the same tenant lock
// each other's messages. All but the handler with the lowest ID stop, and they wait less than it does.
func (c caller) yieldsTo(m holder) bool {
	return c.Mode != delivery.InLease && len(c.own) > 0 && !slices.ContainsFunc(c.own, func(own holder) bool {
		return cmp.Or(cmp.Compare(own.id, m.id), cmp.Compare(own.consumer, m.consumer)) < 0
	})
}

// eraseOrYield erases a message to which the caller yields. It returns errYield if another transaction locks it.
func (r *eraser) eraseOrYield(ctx context.Context, m holder) error {
	const minWait = time.Millisecond // a lock timeout of zero means no limit
	s := r.store
	plan, err := r.eraseMessage(ctx, r.erasure, m, max(s.lockWait/2, minWait))
	if r.isLocked(err) {
		plan, err = r.eraseAsCaller(lockedMessage{m, plan}, minWait)
	}
	if r.isLocked(err) {
		return errYield
	}
	return r.count(plan, err)
}

// afterSuccess returns the plan for a running message, as it will be when the message is processed.
func (p erasePlan) afterSuccess() erasePlan {
	p.cancel, p.counts.Canceled, p.counts.Messages = false, 0, len(p.rows)
	return p
}

// ownMessage erases a message of the calling handler. ctx is the handler's context.
func (r *eraser) ownMessage(ctx context.Context, m holder) error {
	s, e := r.store, r.erasure
	if r.caller.Mode != delivery.InLease {
		return r.count(r.eraseMessage(ctx, e, m, s.lockWait))
	}
	erase := func(ctx context.Context) error {
		_, err := r.eraseMessage(ctx, e, m, s.lockWait)
		return err
	}
	if !e.DryRun && !r.caller.Defer(erase) { // the handler has returned in the meantime
		return r.count(r.eraseMessage(optional.Apart(ctx, s.work), e, m, s.lockWait))
	}
	dry := e
	dry.DryRun = true
	plan, err := r.eraseMessage(optional.Apart(ctx, s.work), dry, m, s.lockWait)
	return r.count(plan.afterSuccess(), err)
}
