package uow

import (
	"cmp"
	"context"
	"errors"
	"sync"

	"github.com/watermill-inbox/watermill-inbox/internal/db/ambient"
	"github.com/watermill-inbox/watermill-inbox/internal/db/txmark"
)

// This file supports shared transactions, in which the handlers of several messages run one after another. Each handler
// is lent a separate tx value on the same connection. That value has its own hooks and its own end, so a goroutine that
// outlives one handler cannot get the transaction from its context during the next handler's run.

// errNestedStillRunning reports a nested Do that is still running after the handler has returned.
var errNestedStillRunning = errors.New("uow: a nested unit of work is still running; wait for all goroutines that use the transaction before returning")

// txLoan gives one handler temporary use of a transaction that several messages share. See [internalAPI.Lend].
type txLoan struct {
	lentTx     *tx             // the handler's use of the shared transaction; nil if there is no transaction
	ctx        context.Context // the handler's context
	settleOnce sync.Once
}

// Lend returns a context derived from ctx that can use the transaction of from until [txLoan.End] is
// called. It is the variant of [internalAPI.Attach] for messages that are handled one after another in a shared
// transaction.
func (a internalAPI) Lend(ctx, from context.Context) (context.Context, *txLoan) {
	sharedTx := innermostTx(from)
	if sharedTx == nil {
		return a.Attach(ctx, from), &txLoan{}
	}

	// One struct holds all three values, so that they share an allocation.
	l := new(struct {
		carried carriedTx
		lent    tx
		loan    txLoan
	})

	l.lent = tx{
		work:           sharedTx.work,
		conn:           sharedTx.conn,
		storeConn:      sharedTx.storeConn,
		handlerRequest: sharedTx.handlerRequest,
		level:          sharedTx.level,
		sharedTx:       sharedTx.realTx(),
		watch:          ambient.StartWatch(),
	}

	// The lent value takes the place of the shared transaction in the context's list.
	l.carried = carriedTx{tx: &l.lent, outer: carriedBy(from).outer}
	l.loan = txLoan{lentTx: &l.lent, ctx: ctx}

	return l.carried.addTo(ctx), &l.loan
}

// End revokes the transaction from the context that [internalAPI.Lend] returned. If End returns an error, the
// transaction must not be committed. It fails in these cases:
//
//   - A nested [UnitOfWork.Do] is still running. Its savepoint would include the next handler's
//     writes.
//   - A rollback to a savepoint failed.
//   - A store operation that consists of several SQL statements was only partly applied.
//   - The handler's use of [Ambient] has failed the transaction, or one of its calls was rejected.
func (l *txLoan) End() error {
	if l.lentTx == nil {
		return nil
	}

	l.lentTx.ended.Store(true)

	// Another goroutine may be starting a nested Do right now. That Do increments openSavepoints before it reads ended,
	// and End sets ended before it reads openSavepoints. Either the Do sees ended and fails, or End sees its savepoint.
	if l.lentTx.openSavepoints.Load() > 0 {
		return errNestedStillRunning
	}

	// Both calls have effects, so they run before any error is returned. FinishCallback waits for a statement that
	// another goroutine is still running, and keeps the session open for the next handler.
	sessionErr := l.lentTx.session().FinishCallback(keepSession)
	rejection := l.recordRejection()

	if l.lentTx.brokenErr != nil { // a rollback to a savepoint has failed
		return l.lentTx.brokenErr
	}
	if l.lentTx.partialStatementErr != nil { // a store operation was only partly applied
		return l.lentTx.partialStatementErr
	}
	if rejection != nil {
		return rejection
	}
	return l.lentTx.session().WithConflict(sessionErr)
}

// recordRejection returns a call that was rejected during the loan, or nil. It records the rejection only for this
// handler's message, because the other messages of the transaction run again and may fail for their own reasons.
func (l *txLoan) recordRejection() *ambient.Rejection {
	rejection := cmp.Or(l.lentTx.watch.Rejection(), l.lentTx.rejectedCall.Load())
	if rejection != nil {
		txmark.RecordRefusal(l.ctx)
	}
	return rejection
}

// Settle runs the callbacks that were registered on the lent context with [AfterCommit] or
// [internalAPI.AfterEnd]. Call it with the outcome after the shared transaction has ended. Only the
// first call has an effect.
func (l *txLoan) Settle(committed bool) {
	l.settleOnce.Do(func() {
		if l.lentTx != nil {
			l.lentTx.finish(committed)
		}
	})
}
