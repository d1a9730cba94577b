package middleware

import (
	"context"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/backend"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// A conflict or an outage of another database, such as a replica, is an ordinary failure of the handler. Only the open
// transaction can tell such an error from one of its own, so each mode checks before its rollback. A shared transaction
// needs no check, because it repeats a failed message in a separate transaction.

// markIfForeign returns err, the result of a run in the transaction of ctx. If err is a database error from outside that
// transaction, the result counts neither as a conflict nor as an outage.
func markIfForeign(ctx context.Context, work *uow.UnitOfWork, err error) error {
	if err == nil || inbox.Transient(err) { // only the library's stages report transient errors
		return err
	}
	return backend.Of(work).MarkIfForeign(ctx, err)
}

// markingForeignErrors applies markIfForeign to the errors of next.
func markingForeignErrors(work *uow.UnitOfWork, next message.HandlerFunc) message.HandlerFunc {
	return func(msg *message.Message) ([]*message.Message, error) {
		ctx := msg.Context() // next can replace it
		produced, err := next(msg)
		return produced, markIfForeign(ctx, work, err)
	}
}

// markingForeignBatchErrors applies markIfForeign to the errors of fn.
func markingForeignBatchErrors(work *uow.UnitOfWork, fn BatchFunc) BatchFunc {
	return func(ctx context.Context, messages []*message.Message) ([]*message.Message, error) {
		produced, err := fn(ctx, messages)
		return produced, markBatchIfForeign(ctx, work, err)
	}
}

// markBatchIfForeign is like markIfForeign for the error of a batch handler.
func markBatchIfForeign(ctx context.Context, work *uow.UnitOfWork, err error) error {
	// A BatchError must stay unwrapped, because a batch of one replaces it with the message's own error.
	batchErr, bare := err.(BatchError) //nolint:errorlint // see above
	if !bare {
		return markIfForeign(ctx, work, err)
	}

	marked := make(BatchError, len(batchErr))
	for i, messageErr := range batchErr {
		marked[i] = markIfForeign(ctx, work, messageErr)
	}
	return marked
}
