package uow

import (
	"context"
	"errors"

	"github.com/watermill-inbox/watermill-inbox/internal/db/ambient"
	"github.com/watermill-inbox/watermill-inbox/internal/db/txmark"
	"github.com/watermill-inbox/watermill-inbox/internal/introspect"
)

// This file fails a transaction in which the library has rejected a call, such as one without the transaction's
// context. The application may ignore that call's error, and the transaction would then commit without its write.

// runCallback calls fn, the function of Do or Join, and fails if a call of fn was rejected.
func (t *tx) runCallback(ctx context.Context, fn func(context.Context) error) (err error) {
	t.watch = ambient.StartWatch()

	// The check is deferred, because a panic can follow a rejected call, as with sqlx's MustExec.
	defer func() { err = t.addRejection(ctx, err) }()

	// Both calls add the stack frames by which a call without ctx is recognized.
	if t.handlerRequest != nil {
		return introspect.CallInHandler(ctx, t.work.gate.PoolID, fn)
	}
	return introspect.CallInUnit(ctx, fn)
}

// addRejection ends the watch of a callback that has returned err. It adds any rejected call to err.
func (t *tx) addRejection(ctx context.Context, err error) error {
	rejection := t.watch.End()
	if rejection == nil {
		rejection = t.rejectedCall.Load()
	}
	if rejection == nil {
		return err
	}

	// A transaction without a request can belong to a delivery too, as a Do in a leased handler's goroutines does.
	if t.handlerRequest == nil || t.handlerRequest.RunsOneMessage() {
		txmark.RecordRefusal(ctx)
	}

	if errors.Is(err, rejection.Reason) {
		return err
	}
	return errors.Join(txmark.Unusable(rejection), err)
}

// reject fails t and the other units of work of this goroutine, and returns the error for the rejected call.
func (t *tx) reject(ctx context.Context, reason error) error {
	rejection := ambient.NewRejection(reason)
	t.rejectedCall.Store(rejection)
	rejection.FailUnitsOfWork(ctx)
	return rejection
}
