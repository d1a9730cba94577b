package middleware

import (
	"context"
	"fmt"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/internal/db/ambient"
	"github.com/watermill-inbox/watermill-inbox/internal/db/txmark"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/lostcontext"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// OnComplete runs fn in the transaction that marks a leased handler's message as processed, after the handler has
// returned nil. Use it to record the result of a remote call. Several functions run in the order of their calls.
//
// fn must use the context that it receives, which has the transaction and the values of the message's context. It
// must only use the database, because it can be repeated. Watermill's Timeout middleware does not
// cancel it.
//
// fn does not run if the handler fails, replies with an error or loses its lease. If fn or the commit fails, the
// transaction is retried with all of its functions, up to Retry.Tries times, but the handler does not run again. The
// message then becomes dead, without the dead hook.
//
// If ctx has a transaction, as in the other modes or in a Do callback, OnComplete calls fn immediately and returns its
// error. A transaction of another unit of work does not count in a leased handler. If ctx has no transaction, and does
// not belong to a leased handler that is still running, OnComplete returns [uow.ErrNoTransaction]. A handler or
// Do callback that has made that call then fails too, even if it ignores the error.
func OnComplete(ctx context.Context, fn func(ctx context.Context) error) error {
	run := delivery.HandlingIn(ctx)
	work, isLeased := run.Work.(*uow.UnitOfWork)
	if isLeased && !sqlrun.InTransaction(ctx, work) {
		if run.AddCompletion(fn) {
			txmark.NoteEffect(ctx)
			run.Output.Note()
			return nil
		}
		return rejectCompletion(ctx)
	}

	carrier, hasTransaction := ctx.Value(txmark.TransactionsKey{}).(ambient.Carrier)
	if !hasTransaction || !carrier.HasOpen() {
		return rejectCompletion(ctx)
	}
	return fn(ctx)
}

var errNothingToComplete = fmt.Errorf("%w: OnComplete needs the context of a running handler or of a Do callback", uow.ErrNoTransaction)

// rejectCompletion returns the error of a call of [OnComplete] whose function cannot run. It also fails the handler or Do
// callback that has made the call, which could otherwise ignore the error and succeed without its result.
func rejectCompletion(ctx context.Context) error {
	if !lostcontext.GoroutineInUnitOfWork() {
		return errNothingToComplete
	}

	rejection := ambient.NewRejection(errNothingToComplete)
	rejection.FailUnitsOfWork(ctx)
	return rejection
}

// runCompletions calls the functions of [OnComplete] in the transaction of ctx. They are the application's code, so
// their errors are treated like those of a handler.
func runCompletions(ctx context.Context, work *uow.UnitOfWork, completions []func(context.Context) error) error {
	for _, fn := range completions {
		handler := func(*message.Message) ([]*message.Message, error) { return nil, fn(ctx) }

		_, err := countErrorsAsAttempts(handler)(nil)
		if err != nil {
			return markIfForeign(ctx, work, withReadableText(err))
		}
	}
	return nil
}
