package inboxstore

import (
	"context"

	"github.com/watermill-inbox/watermill-inbox/inbox"
)

// Erasure is the argument of [Store.Erase]. The alias is for programs in which a variable named
// inbox hides the package.
type Erasure = inbox.Erasure

// Erase removes the payload, its digest, and the metadata, content type, source, ordering key and
// error texts of the selected messages, in every state. That includes the originals of edited
// messages. IDs, tenants and idempotency keys are kept, so duplicates are still skipped. A later
// message with an erased ID is not stored, whatever its content. The idempotency key of a dead
// message stays free for its correction.
//
// A processed message is marked as erased even if none of its data is stored, so that it is still
// skipped after [Store.ForgetProcessed]. The result does not count such a message.
//
// An unfinished or dead message is also canceled, and no dead hook runs. A running message loses
// its lease, so its handler cannot commit. If a handler's transaction has already locked the
// message, Erase waits for up to [LockWait]. If that is not enough, Erase continues with the other
// messages and then returns an error that matches [inbox.ErrInFlight] and [inbox.ErrErasureIncomplete].
// If the caller is itself a handler, Erase can return ErrInFlight earlier, so that concurrent erasures
// do not wait for each other.
//
// With [inbox.Erasure.FinishedOnly], unfinished and dead messages are spared instead. So is a finished
// message that has the consumer and ID of a spared one. The tenant's rate limits stay if any is spared.
//
// An erasure by tenant cannot find a message that has no tenant. If an unfinished or dead message may
// still get one, Erase counts it in [inbox.EraseResult.Unattributed], erases the others, and returns
// ErrErasureIncomplete. A dry run only counts it. So does a call from a handler, a dead hook or a
// transaction, because returning the error there would roll back the erasure on every retry.
//
// Erase uses a short transaction for each page of messages. After an error, the result counts the
// completed work, and it is safe to call Erase again. An erasure by tenant reads all stored messages and
// deduplication records.
//
// An erasure by ID includes the "reused-" rows of that ID; see [Store.Find]. Their IDs contain a hash
// of the payload, so such a row is deleted entirely once its original ID is erased. It stays if it
// reserves an idempotency key.
//
// An erasure without an ID also removes the tenant from the tables of package router/throttle, if they
// exist.
//
// A handler or dead hook can call Erase with its context. The transaction that finishes its message
// then erases that message. Erase uses the transaction of ctx for other messages only if that
// transaction locks them, as it always does on SQLite.
//
// The handler's message is processed, and a dead hook's message is canceled or spared. With a pool of one
// connection, Erase uses the transaction of ctx for all messages. A shared transaction is rolled
// back, and the handler runs again in a separate one.
//
// If several handlers erase the same tenant concurrently, one succeeds and cancels the messages of
// the others. They get ErrInFlight after half of LockWait, and must return it. On MySQL, MariaDB and
// SQLite, the connection's lock timeout replaces LockWait. MySQL and MariaDB can also report a deadlock.
//
// Erase fails before it changes anything if the role lacks a privilege on a table that can hold the data, or
// if PostgreSQL's row-level security restricts the role on such a table. A dry run needs only the SELECT
// privilege.
func (s *Store) Erase(ctx context.Context, e inbox.Erasure) (inbox.EraseResult, error) {
	if err := s.Validate(); err != nil {
		return inbox.EraseResult{}, err
	}

	return s.eraser.Erase(ctx, e)
}
