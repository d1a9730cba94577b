package failures

import (
	"context"
	"crypto/sha256"
	"fmt"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/dedup"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/record"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/rowclaim"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
)

// requireUnerased returns [inbox.ErrInFlight] if a failed message was erased while its handler ran.
// That rolls back the error text, which may contain the erased data, and ends the delivery's
// retries. Call it after writing the failure count, which waits for a concurrent erasure.
func (s *Table) requireUnerased(ctx context.Context, consumer, id string, opts record.Options) error {
	if !needsErasureCheck(ctx, consumer, id, opts) {
		return nil
	}

	state, err := s.dedup.State(ctx, consumer, id)
	if err != nil {
		return err
	}

	// An erasure leaves an inbox row that says "processed". Without one, the stored rows need not be read. The exception
	// is a "reused-" message, all of whose rows an erasure deletes, also while the inbox delivers it.
	mayBeDeleted := state == "" && rowformat.IsReused(id) && rowclaim.OfMessage(ctx, inbox.Key{Consumer: consumer, MessageID: id}) != nil
	if state != dedup.Processed && !mayBeDeleted {
		return nil
	}

	rows, err := s.facts.ReadMessage(ctx, consumer, id)
	if err != nil {
		return err
	}
	if mayBeDeleted && len(rows.Stored) == 0 {
		return inbox.ErrInFlight
	}
	if row := rows.CurrentRow(); row != nil && row.Erased {
		return inbox.ErrInFlight
	}

	return nil
}

// needsErasureCheck reports whether requireUnerased must check the failure that opts describes. It need not in two
// cases:
//
// A provisional count stores no error text, so it cannot bring back erased data.
//
// A broker's message can fail before the inbox stage has confirmed its key. Other messages can arrive with the same
// ID, and the erasure of one must not keep their failures from being counted.
func needsErasureCheck(ctx context.Context, consumer, id string, opts record.Options) bool {
	idMayChange := opts.Broker && !opts.KeyConfirmed && !opts.GeneratedID
	idMayBeShared := idMayChange && rowclaim.OfMessage(ctx, inbox.Key{Consumer: consumer, MessageID: id}) == nil
	return !opts.CountsInAdvance && !idMayBeShared
}

// LockConflictsOf makes the erasure of an ID and the dead letters of its conflicts wait for each other, until the
// transaction ends. A later letter then sees the erasure, and a later erasure can find the letter.
//
// The message's own rows cannot serve as the lock, because a running handler holds them. The lock is a failure count
// under a name that no consumer has.
func (s *Table) LockConflictsOf(ctx context.Context, consumer, id string) error {
	return s.LockAndDeleteCount(ctx, ConflictLockName(consumer), id)
}

// ConflictLockName returns the name under which [Table.LockConflictsOf] locks the IDs of a consumer. On MySQL, the name of a
// failure count has at most [inbox.MaxID] bytes, so a consumer that leaves no room for the suffix is hashed.
func ConflictLockName(consumer string) string {
	if len(consumer)+len(rowformat.RetrySuffix) > inbox.MaxID {
		consumer = fmt.Sprintf("%x", sha256.Sum256([]byte(consumer)))
	}
	return rowformat.RetryQueue(consumer)
}

// LockAndDeleteCount deletes a failure count, and makes its other writers wait until the transaction ends. A
// delete locks nothing if there is no count, so an upsert first creates or locks the row.
func (s *Table) LockAndDeleteCount(ctx context.Context, consumer, id string) error {
	const (
		noTopic         = ""
		noError         = ""
		noIncrement     = 0
		failedInHandler = false
	)
	args := []any{consumer, id, noTopic, noError, noIncrement, failedInHandler}
	if _, err := s.db.Row(ctx, "increment_failure_count", args, new(int)); err != nil {
		return err
	}

	return s.DeleteCount(ctx, consumer, id)
}
