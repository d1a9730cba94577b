package leased

import (
	"context"
	"fmt"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/internal/db/ambient"
	"github.com/watermill-inbox/watermill-inbox/internal/db/txmark"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/lostcontext"
	"github.com/watermill-inbox/watermill-inbox/internal/stage/failure"
	"github.com/watermill-inbox/watermill-inbox/internal/stage/single"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// OnComplete runs fn in the transaction that marks the message of ctx as processed: later in a leased handler, and
// immediately if ctx has a transaction. middleware.OnComplete states the contract.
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

		_, err := failure.CountAsAttempts(handler)(nil)
		if err != nil {
			return single.MarkIfForeign(ctx, work, failure.WithReadableText(err))
		}
	}
	return nil
}
