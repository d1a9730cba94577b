// Package uowapi has the functions with which the library shares a transaction among messages, and follows how it ends.
//
// They act on the transactions in a context. For the operations of one unit of work, call [backend.Of].
package uowapi

import (
	"context"
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/backend"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// api is that of a zero unit of work, because the functions below need none.
var api = backend.Of(new(uow.UnitOfWork))

// Attach returns a context derived from ctx that carries the transactions of from.
func Attach(ctx, from context.Context) context.Context { return api.Attach(ctx, from) }

// Confirm registers fn to report whether the transaction of ctx committed, in case the application ends it directly.
func Confirm(ctx context.Context, fn func(ctx context.Context) (committed bool, err error)) error {
	return api.Confirm(ctx, fn)
}

// A Loan gives one handler temporary use of a transaction that several messages share.
type Loan interface {
	// End revokes the transaction. If it returns an error, the transaction must not be committed.
	End() error
	// Settle runs the handler's commit and end callbacks, once the shared transaction has ended.
	Settle(committed bool)
}

// Lend is like [Attach], but the result can use the transaction only until the loan ends.
func Lend(ctx, from context.Context) (context.Context, Loan) { return api.Lend(ctx, from) }

// minRollbackMargin is the minimum time reserved for a rollback before a deadline.
const minRollbackMargin = time.Second

// BeforeDeadline returns a context that expires shortly before ctx does. Use it in a transaction
// that a transport owns. The transport may commit at the deadline of ctx, so an unfinished handler
// must be rolled back before then.
//
// The margin between the two deadlines is a tenth of the remaining time, and at least 1 second. The
// result late is halfway through the margin. The caller must interrupt a handler that is still
// running at that time. A deadline of 1 second or less leaves the handler no time.
//
// If ctx has no deadline, the returned context has none either, and late is the zero time.
func BeforeDeadline(ctx context.Context) (work context.Context, cancel context.CancelFunc, late time.Time) {
	deadline, ok := ctx.Deadline()
	if !ok {
		work, cancel = context.WithCancel(ctx)
		return work, cancel, time.Time{}
	}
	margin := max(minRollbackMargin, time.Until(deadline)/10)
	work, cancel = context.WithDeadline(ctx, deadline.Add(-margin))
	return work, cancel, deadline.Add(-margin / 2)
}
