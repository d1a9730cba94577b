package inboxstore

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/consume/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/optional"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// A handler can erase its own tenant. Erase cannot wait for that handler, and must not cancel its
// message. The handler's own messages are therefore erased by the transaction that finishes them.

// eraseCaller is the handler or dead hook that has called Erase.
type eraseCaller struct {
	*delivery.Handling
	ctx context.Context // may carry a transaction
	own []messageRef    // its messages that the erasure may select; empty if no handler is the caller
}

// prepareCaller returns the handler to which ctx belongs, if it uses work.
func prepareCaller(ctx context.Context, work *uow.UnitOfWork, e inbox.Erasure) eraseCaller {
	c := eraseCaller{Handling: delivery.HandlingIn(ctx), ctx: ctx}
	usesWork := c.Work == work || (c.Mode != delivery.InLease && optional.InTransaction(ctx, work))
	if !usesWork {
		return c
	}

	// The later handlers of a shared transaction must not start with an erased message, and the
	// outbox's Erase could not see the output of the earlier ones.
	if c.Mode == delivery.InShared && !e.DryRun {
		c.RequireSeparate()
	}

	for _, key := range c.Keys() {
		m := messageRef{consumer: key.Consumer, id: key.MessageID}
		if (e.Consumer == "" || e.Consumer == m.consumer) && coversID(e, m.id) && !slices.Contains(c.own, m) {
			c.own = append(c.own, m)
		}
	}

	return c
}

// errYield ends a handler's erasure, so that its rollback releases its own message.
var errYield = fmt.Errorf("another handler locks one of the messages; return this error, so that the erasure is retried: %w", inbox.ErrInFlight)

// yieldsTo reports whether the caller stops if m stays locked. Handlers that erase the same tenant lock
// each other's messages. All but the handler with the lowest ID stop, and they wait less than it does.
func (c eraseCaller) yieldsTo(m messageRef) bool {
	if c.Mode == delivery.InLease || len(c.own) == 0 { // the caller locks no message
		return false
	}

	precedes := func(own messageRef) bool {
		return cmp.Or(cmp.Compare(own.id, m.id), cmp.Compare(own.consumer, m.consumer)) < 0
	}
	return !slices.ContainsFunc(c.own, precedes)
}

// eraseOrYield erases a message to which the caller yields. It returns errYield if another transaction locks it.
func (r *eraser) eraseOrYield(ctx context.Context, m messageRef) error {
	const minWait = time.Millisecond // a lock timeout of zero means no limit
	plan, err := r.eraseMessage(ctx, r.erasure, m, max(r.op.dedup.lockWait/2, minWait))
	if r.isLocked(err) {
		plan, err = r.eraseAsCaller(lockedMessage{messageRef: m, plan: plan}, minWait)
	}
	if r.isLocked(err) {
		return errYield
	}

	return r.tally(plan, err)
}

// asIfFinished returns the plan for a running message, as it will be when the message is processed.
func (p erasePlan) asIfFinished() erasePlan {
	p.cancel = false
	p.counts.Canceled = 0
	p.counts.Messages = len(p.rows)
	return p
}

// eraseOwn erases a message of the calling handler. ctx is the handler's context.
func (r *eraser) eraseOwn(ctx context.Context, m messageRef) error {
	e := r.erasure
	if r.caller.Mode != delivery.InLease {
		return r.tally(r.eraseMessage(ctx, e, m, r.op.dedup.lockWait))
	}

	// In leased mode, the transaction that finishes the message has not begun yet, so the erasure is deferred.
	erase := func(ctx context.Context) error {
		_, err := r.eraseMessage(ctx, e, m, r.op.dedup.lockWait)
		return err
	}

	if !e.DryRun {
		deferred := r.caller.Defer(erase)
		if !deferred { // the handler has returned in the meantime
			return r.tally(r.eraseMessage(optional.Apart(ctx, r.op.db.Work()), e, m, r.op.dedup.lockWait))
		}
	}

	// A dry run counts what the deferred erasure will remove.
	dry := e
	dry.DryRun = true
	plan, err := r.eraseMessage(optional.Apart(ctx, r.op.db.Work()), dry, m, r.op.dedup.lockWait)
	return r.tally(plan.asIfFinished(), err)
}
