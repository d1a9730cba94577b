package pipeline

import (
	"errors"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/base/introspect"
	"github.com/watermill-inbox/watermill-inbox/internal/consume/delivery"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// MayCommitDespite reports whether a delivery succeeds although a write of [delivery.Delivery.BeforeCommit] has
// returned err. Such a write is the library's bookkeeping in the transaction of a handler that has succeeded, for
// example moving a failed message with the same ID to another row.
func MayCommitDespite(err error) bool {
	// If the handler has ended the transaction itself, the write cannot be made, and failing could not undo a commit.
	// If it did so with a COMMIT statement, the driver may not know, and only PostgreSQL's error code shows it.
	const noActiveTransaction = "25P01"
	handlerEndedTx := errors.Is(err, uow.ErrEnded) || introspect.CodeOf(err).SQLState == noActiveTransaction
	if handlerEndedTx {
		return true
	}

	// With these errors, nothing is left to move. ErrInFlight means that the failed message has left its row.
	// ErrIDTaken and ErrDuplicate mean that its payload is already stored or processed under the new ID.
	needless := errors.Is(err, inbox.ErrInFlight) ||
		errors.Is(err, delivery.ErrIDTaken) ||
		errors.Is(err, delivery.ErrDuplicate)

	// Even a needless write fails the delivery if it has left the transaction unable to commit.
	return needless && !errors.Is(err, uow.ErrRollbackOnly)
}
