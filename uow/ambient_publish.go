package uow

import (
	"context"

	"github.com/watermill-inbox/watermill-inbox/internal/db/ambient"
)

// This file lets the stores' publishers report a lost context, and take part in a dry run. A context is lost if code
// in a handler or Do callback makes a call without passing on the context that carries the transaction. In a dry run,
// the library logs such a call instead of rejecting it; see [DryRun].

// HasAnyTransaction reports whether ctx has a transaction, even one that has ended or belongs to another unit of
// work. Unlike [Tx], it does not send a deferred BEGIN, so concurrent calls are safe.
func (internalAPI) HasAnyTransaction(ctx context.Context) bool { return innermostTx(ctx) != nil }

// HasUnusableTransaction reports whether the transaction in ctx has ended or belongs to another unit of work.
func (a internalAPI) HasUnusableTransaction(ctx context.Context) bool {
	_, err := a.work.findOpenTx(ctx)
	return err != nil && innermostTx(ctx) != nil
}

// RejectLostPublish logs context_lost for a publish that lacks the context of its transaction, and fails the unit of
// work of ctx and those of this goroutine. If the pool has an ambient database with [DryRun], it fails nothing and
// returns true. A publisher then commits the message separately.
func (a internalAPI) RejectLostPublish(ctx context.Context, cause error) (dryRun bool) {
	rejection := ambient.NewRejection(cause)
	dryRun = a.work.inDryRun()
	a.work.lostContextLogger().LogRejection(ctx, rejection, dryRun)

	if !dryRun {
		rejection.FailUnitsOfWork(ctx)
	}
	return dryRun
}

// InDryRun reports whether the pool has an ambient database with [DryRun].
//
// The application's writes through that database then commit outside the unit of work, so a publisher with
// SeparateInDryRun commits its messages separately too.
func (a internalAPI) InDryRun() bool { return a.work.inDryRun() }

// UsedOnlyDryRun reports whether the handler or callback of ctx has written to the database of a dry run, and not used its
// transaction.
func (a internalAPI) UsedOnlyDryRun(ctx context.Context) bool {
	if !a.work.inDryRun() {
		return false
	}

	t, err := a.work.findOpenTx(ctx)
	return err == nil && t.usedOnlyDryRun()
}

// ReportSkippedPublish logs that the outbox has skipped a message as a duplicate, once for each site. The caller must
// have checked InDryRun.
func (a internalAPI) ReportSkippedPublish(ctx context.Context, site, topic, messageID string) {
	logger := ambient.Logger{Gate: a.work.gate}
	logger.LogSkippedPublish(ctx, site, topic, messageID)
}

// ReportInvalidMessage logs that a store has rejected a message, once for each site and topic. The caller must have
// checked InDryRun.
func (a internalAPI) ReportInvalidMessage(ctx context.Context, site, topic string, cause error) {
	logger := ambient.Logger{Gate: a.work.gate}
	logger.LogInvalidMessage(ctx, site, topic, cause)
}

// CheckSeparateWrite returns [ErrLostContext] if the caller runs in a handler with a transaction on the pool, but ctx
// does not come from that handler. [UnitOfWork.Do] makes the same check.
//
// The inbox's publisher calls it before it accepts messages in a separate transaction, which the handler's rollback
// would not undo.
func (a internalAPI) CheckSeparateWrite(ctx context.Context) error {
	return a.work.checkSeparateWrite(ctx)
}
