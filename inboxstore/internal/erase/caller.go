package erase

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/facts"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// This file handles a call of Erase from inside a handler or dead hook, the caller. For example, the handler of a
// "delete this account" message erases the tenant to which that very message belongs. Two problems arise:
//   - The erasure selects the caller's own message. Erase cannot wait for the handler that is waiting for Erase,
//     and canceling the message would keep the handler from committing. The transaction that finishes the message
//     therefore erases it; see eraseCallersMessage.
//   - Several handlers can erase the same tenant concurrently. Each locks its own message and waits for those of
//     the others, so none would commit. All but one therefore yield: their Erase fails early, and their rollback
//     releases their locks; see yieldsTo.

// eraseCaller describes the code that has called Erase. If that is not a handler or dead hook, messages is empty.
type eraseCaller struct {
	// Handling says how the caller runs, and which messages it holds. It is never nil.
	*delivery.Handling

	// ctx is the context that was passed to Erase. It carries the caller's transaction, if there is one.
	ctx context.Context

	// messages lists the caller's messages that match the erasure's consumer and message ID. Their tenant is checked
	// later, when their rows are read.
	messages []facts.Ref
}

// prepareCaller finds the handler or dead hook to which ctx belongs, and lists its own messages that the erasure e
// may select. work is the unit of work of the store that performs the erasure.
//
// It has one side effect. If the handler shares its transaction with other handlers, prepareCaller requests that
// this transaction be rolled back when the handler returns, and that the handler run again in a separate
// transaction. A dry run, which only counts what it would erase, makes no such request.
func prepareCaller(ctx context.Context, work *uow.UnitOfWork, e inbox.Erasure) eraseCaller {
	c := eraseCaller{Handling: delivery.HandlingIn(ctx), ctx: ctx}

	// The caller's messages need special treatment only if a transaction of this store's unit of work finishes
	// them. A handler in leased mode runs outside a transaction, so it names its unit of work in c.Work. For any
	// other caller, c.Work is nil, and the open transaction in ctx shows the unit of work.
	usesWork := c.Work == work || (c.Mode != delivery.InLease && sqlrun.InTransaction(ctx, work))
	if !usesWork {
		return c
	}

	// In a shared transaction, the handlers of several messages run one after another. A later handler could start
	// with a message that this call has erased. The earlier handlers' outgoing messages are not committed yet, so
	// the outbox's Erase would miss them. Running this handler alone avoids both.
	if c.Mode == delivery.InShared && !e.DryRun {
		c.RequireSeparate()
	}

	for _, key := range c.Keys() {
		m := facts.Ref{Consumer: key.Consumer, Id: key.MessageID}
		coversConsumer := e.Consumer == "" || e.Consumer == m.Consumer
		if coversConsumer && coversID(e, m.Id) && !slices.Contains(c.messages, m) {
			c.messages = append(c.messages, m)
		}
	}

	return c
}

// errYield is the error of an Erase that yields. The handler must return it, so that its transaction rolls back and
// unlocks its message for the handler that continues.
var errYield = fmt.Errorf("another handler locks one of the messages; return this error, so that the erasure is retried: %w", inbox.ErrInFlight)

// yieldsTo reports whether the caller must give up its erasure if another transaction keeps the message m locked.
// That is the case if m sorts before all of the caller's own messages, by ID and then by consumer.
//
// Concurrent handlers compute the same order without communicating. The handler with the lowest message therefore
// yields to no other, and all others yield to it. The yielding handlers wait for only half of the lock timeout. Their
// rollbacks thus release their messages while the handler that continues is still waiting for those locks.
func (c eraseCaller) yieldsTo(m facts.Ref) bool {
	// A handler in leased mode has no transaction, and a caller without own messages locks none that the erasure
	// selects. Yielding would release nothing in either case.
	if c.Mode == delivery.InLease || len(c.messages) == 0 {
		return false
	}

	// precedes reports whether one of the caller's messages sorts before m.
	precedes := func(own facts.Ref) bool {
		return cmp.Or(cmp.Compare(own.Id, m.Id), cmp.Compare(own.Consumer, m.Consumer)) < 0
	}
	return !slices.ContainsFunc(c.messages, precedes)
}

// eraseOrYield erases a message m for which yieldsTo is true, and adds it to the erasure's counts. It returns
// errYield if another transaction keeps m locked. ctx is the context for separate transactions; see
// [sqlrun.DetachIfPossible].
func (r *call) eraseOrYield(ctx context.Context, m facts.Ref) error {
	// minWait is the shortest lock timeout. Statements take whole milliseconds, and zero would mean no limit.
	const minWait = time.Millisecond
	plan, err := r.eraseMessage(ctx, r.erasure, m, max(r.locks.Wait/2, minWait))
	if r.isLockConflict(err) {
		// The lock may be the caller's own, for example if the handler has canceled m before it called Erase. The
		// handler would then yield to itself on every retry. So try again in the caller's transaction, which does
		// not wait for its own locks. If this attempt has to wait at all, the lock belongs to another transaction,
		// for which the first attempt has already waited long enough.
		plan, err = r.eraseInCallersTx(lockedMessage{Ref: m, plan: plan}, minWait)
	}
	if r.isLockConflict(err) {
		return errYield
	}

	return r.countResult(m, plan, err)
}

// asIfFinished returns p adjusted for a message that is unfinished now, but will be finished when the erasure takes
// effect, for example because its handler will have committed. A plan for an unfinished message cancels it. The
// adjusted plan cancels only displaced messages, and counts only the stored rows whose content is removed.
func (p erasePlan) asIfFinished() erasePlan {
	p.cancels = false
	p.unfinished = slices.DeleteFunc(slices.Clone(p.unfinished), func(m unfinishedMessage) bool { return !m.displaced })
	p.counts.Canceled = len(p.unfinished)
	p.counts.Messages = len(p.rows)
	return p
}

// eraseCallersMessage erases a message that the caller itself is handling, and adds it to the erasure's counts. The
// erasure commits together with the transaction that finishes the message. ctx is the caller's context.
func (r *call) eraseCallersMessage(ctx context.Context, m facts.Ref) error {
	e := r.erasure

	// Outside leased mode, ctx carries that transaction. It already holds the message's locks, and has marked the
	// message as processed or, for a dead hook, as dead.
	if r.caller.Mode != delivery.InLease {
		plan, err := r.eraseMessage(ctx, e, m, r.locks.Wait)
		return r.countResult(m, plan, err)
	}

	// In leased mode, that transaction begins only after the handler has succeeded. Defer makes it call erase then.
	erase := func(ctx context.Context) error {
		_, err := r.eraseMessage(ctx, e, m, r.locks.Wait)
		return err
	}

	if !e.DryRun {
		deferred := r.caller.Defer(erase)

		// Defer fails if the handler has already returned, so the message is erased now, like any other.
		// DetachIfPossible removes any transaction from ctx, unless a second transaction would have to wait for it.
		if !deferred {
			plan, err := r.eraseMessage(sqlrun.DetachIfPossible(ctx, r.db.Work()), e, m, r.locks.Wait)
			return r.countResult(m, plan, err)
		}
	}

	// Erase must return its counts now, before the deferred erasure has run. A dry run computes them from the
	// message's rows without changing anything. It sees a running message and plans to cancel it, which
	// asIfFinished corrects. FinishedOnly applies only after that correction.
	dry := e
	dry.DryRun = true
	dry.FinishedOnly = false
	plan, err := r.eraseMessage(sqlrun.DetachIfPossible(ctx, r.db.Work()), dry, m, r.locks.Wait)

	plan = plan.asIfFinished()
	if e.FinishedOnly {
		plan = plan.sparingUnfinished()
	}
	return r.countResult(m, plan, err)
}
