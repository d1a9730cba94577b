package uow

import (
	"cmp"
	"context"

	"github.com/watermill-inbox/watermill-inbox/internal/ambient"
	"github.com/watermill-inbox/watermill-inbox/internal/connpool"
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

// memoryGate stands in for the gate of an in-memory unit of work, which has no pool. A gate holds the state of a
// pool, including the call sites for which context_lost has been logged, so that each is logged once. memoryGate is
// used only for that record.
var memoryGate = connpool.Unknown()

// ReportLostPublish logs context_lost for a publish that lacks the context of its transaction. It reports whether the
// pool has an ambient database with [DryRun], in which case the outbox's publisher commits the message separately
// instead of failing.
func (a internalAPI) ReportLostPublish(ctx context.Context, cause error) (dryRun bool) {
	gate := cmp.Or(a.work.gate, memoryGate)
	dryRun = gate.DryRun.Load()

	logger := ambient.Logger{Gate: gate}
	logger.LogRejection(ctx, ambient.NewRejection(cause), dryRun)
	return dryRun
}

// InDryRun reports whether the pool has an ambient database with [DryRun].
//
// The application's writes through that database then commit outside the unit of work, so a publisher with
// SeparateInDryRun commits its messages separately too.
func (a internalAPI) InDryRun() bool { return a.work.gate != nil && a.work.gate.DryRun.Load() }

// ReportSkippedPublish logs that the outbox has skipped a message as a duplicate, once for each site. The caller must
// have checked InDryRun.
func (a internalAPI) ReportSkippedPublish(ctx context.Context, site, topic, messageID string) {
	logger := ambient.Logger{Gate: a.work.gate}
	logger.LogSkippedPublish(ctx, site, topic, messageID)
}

// ReportSeparateCommit logs context_lost if the caller runs in a handler, but ctx does not come from that handler.
// [UnitOfWork.Do] makes the same check.
//
// The inbox's publisher calls it before it accepts messages in a separate transaction, which the handler's rollback
// would not undo.
func (a internalAPI) ReportSeparateCommit(ctx context.Context) { a.work.detectLostContext(ctx) }
