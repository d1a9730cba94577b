package single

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

// MarkIfForeign returns err, the result of a run in the transaction of ctx. If err is a database error from outside that
// transaction, the result counts neither as a conflict nor as an outage.
func MarkIfForeign(ctx context.Context, work *uow.UnitOfWork, err error) error {
	if err == nil || inbox.Transient(err) { // only the library's stages report transient errors
		return err
	}
	return backend.Of(work).MarkIfForeign(ctx, err)
}

// markingForeignErrors applies MarkIfForeign to the errors of next.
func markingForeignErrors(work *uow.UnitOfWork, next message.HandlerFunc) message.HandlerFunc {
	return func(msg *message.Message) ([]*message.Message, error) {
		ctx := msg.Context() // next can replace it
		produced, err := next(msg)
		return produced, MarkIfForeign(ctx, work, err)
	}
}
