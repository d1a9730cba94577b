package pipeline

import (
	"errors"

	"github.com/watermill-inbox/watermill-inbox/internal/introspect"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// MayCommitDespite reports whether a delivery succeeds although a write of delivery.Effects.BeforeCommit has
// returned err. Such a write is the library's bookkeeping in the transaction of a handler that has succeeded.
func MayCommitDespite(err error) bool {
	// If the handler has ended the transaction itself, the write cannot be made, and failing could not undo a commit.
	// If it did so with a COMMIT statement, the driver may not know, and only PostgreSQL's error code shows it.
	const noActiveTransaction = "25P01"
	return errors.Is(err, uow.ErrEnded) || introspect.CodeOf(err).SQLState == noActiveTransaction
}
