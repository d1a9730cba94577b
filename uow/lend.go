package uow

import (
	"context"
	"errors"
	"sync"

	"github.com/watermill-inbox/watermill-inbox/internal/ambient"
)

// This file supports shared transactions, in which the handlers of several messages run one after another. Each
// handler gets its own tx value, called a part, on the same connection. A part has its own hooks and its own end, so a
// goroutine that outlives one handler cannot get the transaction from its context during the next handler's run.

// errNestedStillRunning reports a nested Do that is still running after the handler has returned.
var errNestedStillRunning = errors.New("uow: a nested unit of work is still running; wait for all goroutines that use the transaction before returning")

// Loan gives one handler temporary use of a transaction that several messages share. See [Lend].
//
// Deprecated: Loan is internal plumbing. It keeps working, but applications should not use it.
type Loan struct {
	part           *tx    // the handler's use of the shared transaction; nil if there is no transaction
	refusalsBefore uint64 // the count of rejected ambient calls when the loan began
	settleOnce     sync.Once
}

// Lend returns a context derived from ctx that can use the transaction of from until [Loan.End] is
// called. It is the variant of [Attach] for messages that are handled one after another in a shared
// transaction.
//
// Deprecated: Lend is internal plumbing. It keeps working, but applications should not use it.
func Lend(ctx, from context.Context) (context.Context, *Loan) {
	whole := innermost(from)
	if whole == nil {
		return Attach(ctx, from), &Loan{}
	}

	// One struct holds all three values, so that they share an allocation.
	l := new(struct {
		ctx  carrierContext
		part tx
		loan Loan
	})

	l.part = tx{
		work:      whole.work,
		conn:      whole.conn,
		storeConn: whole.storeConn,
		request:   whole.request,
		level:     whole.level,
		shared:    whole.root(),
	}

	// The part takes the place of the whole transaction in the context's list.
	l.ctx = carrierContext{Context: ctx, carried: carriedTx{tx: &l.part, outer: carriedBy(from).outer}}
	l.loan = Loan{part: &l.part, refusalsBefore: ambient.Refusals()}

	return &l.ctx, &l.loan
}

// End revokes the transaction from the context that [Lend] returned. If End returns an error, the
// transaction must not be committed. It fails in these cases:
//
//   - A nested [UnitOfWork.Do] is still running. Its savepoint would include the next handler's
//     writes.
//   - A rollback to a savepoint failed.
//   - A store operation that consists of several SQL statements was only partly applied.
//   - The handler's use of [Ambient] has failed the transaction.
func (l *Loan) End() error {
	if l.part == nil {
		return nil
	}

	l.part.done.Store(true)

	// Another goroutine may be starting a nested Do right now. That Do increments openSavepoints before it reads done,
	// and End sets done before it reads openSavepoints. Either the Do sees done and fails, or End sees its savepoint.
	if l.part.openSavepoints.Load() > 0 {
		return errNestedStillRunning
	}

	// Both calls have effects, so they run before any error is returned. Check waits for a statement that another
	// goroutine is still running, and keeps the session open for the next handler. takeRefusal returns any call that
	// an ambient database has rejected during the loan, and clears the goroutine's record of it.
	sessionErr := l.part.session().Check(keepSession)
	refusal := l.part.takeRefusal(l.refusalsBefore)

	if l.part.brokenErr != nil { // a rollback to a savepoint has failed
		return l.part.brokenErr
	}
	if l.part.partialErr != nil { // a store operation was only partly applied
		return l.part.partialErr
	}
	if refusal != nil {
		return refusal
	}
	return l.part.session().WithConflict(sessionErr)
}

// Settle runs the callbacks that were registered on the lent context with [AfterCommit] or
// [UnitOfWork.AfterEnd]. Call it with the outcome after the shared transaction has ended. Only the
// first call has an effect.
func (l *Loan) Settle(committed bool) {
	l.settleOnce.Do(func() {
		if l.part != nil {
			l.part.finish(committed)
		}
	})
}
