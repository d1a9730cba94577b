// Package lostcontext detects a publish that lacks the context of its handler or [uow.UnitOfWork.Do] callback.
package lostcontext

import (
	"context"
	"errors"
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/backend"
	"github.com/watermill-inbox/watermill-inbox/internal/db/txmark"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/introspect"
	"github.com/watermill-inbox/watermill-inbox/internal/timeutil"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// A message joins its handler's transaction through its context. If the application publishes with another context, the
// message cannot commit together with the handler's writes. Such a publish normally fails, together with the handler.
// In a "dry run", it is only logged, and the publisher commits the message separately.

// RejectIfLost logs context_lost and fails the caller's units of work if a lost context explains err. The other
// arguments are the context and the unit of work of the publish that has returned err. In a dry run, it fails nothing,
// and returns true if it has logged the event. A publisher must then commit the message separately.
//
// The context is lost if its transaction has ended or belongs to another unit of work. It is also lost if it has no
// transaction although the goroutine is running a handler or Do callback, which must then have used another context.
func RejectIfLost(ctx context.Context, work *uow.UnitOfWork, err error) (dryRun bool) {
	if !errors.Is(err, uow.ErrEnded) && !errors.Is(err, uow.ErrNoTransaction) {
		return false
	}

	api := backend.Of(work)
	lost := errors.Is(err, uow.ErrEnded) ||
		api.HasUnusableTransaction(ctx) ||
		(MayBeLost(ctx) && GoroutineInUnitOfWork())
	if !lost {
		return false
	}

	return api.RejectLostPublish(ctx, err)
}

// FollowsDryRunWrites reports whether a message with ctx must commit separately, because its run has so far used the
// database of a dry run and not its transaction. A rollback would undo the message but not those writes, and a retry
// that finds the writes may not publish again.
//
// A dead hook's messages stay in its transaction, because they must not be sent unless the message becomes dead.
func FollowsDryRunWrites(ctx context.Context, work *uow.UnitOfWork) bool {
	return backend.Of(work).UsedOnlyDryRun(ctx) && delivery.HandlingIn(ctx).Mode != delivery.InDeadHook
}

// ForSeparateCommit returns the context for the separate commit of a dry run. uow.Detach removes the unusable
// transaction, so that the publisher begins a new one.
//
// The result is canceled only a grace period after ctx, because most transports cancel the context of a handler that
// has returned. It is canceled at all because the commit needs another connection, which never becomes free if waiting
// handlers hold the whole pool.
func ForSeparateCommit(ctx context.Context) (context.Context, context.CancelFunc) {
	const grace = 5 * time.Second
	return timeutil.WithGrace(uow.Detach(ctx), grace)
}

// MayBeLost reports whether ctx may be a lost context: it derives neither from a transaction, from uow.Detach of a
// transaction, nor from a leased handler. Code outside any handler has such a context too, so only
// [GoroutineInUnitOfWork] confirms the loss.
func MayBeLost(ctx context.Context) bool {
	return ctx.Value(txmark.TransactionsKey{}) == nil && delivery.HandlingIn(ctx).Mode != delivery.InLease
}

// GoroutineInUnitOfWork reports whether this goroutine is running a leased handler, or the callback of
// Do or Join. The call stack is the only evidence of that when the context was not passed on.
//
// The result is false in an AfterCommit callback. Its transaction has ended, so it may publish without one.
func GoroutineInUnitOfWork() bool { return introspect.InCallback() }
