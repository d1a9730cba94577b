package failures

import (
	"context"
	"crypto/sha256"
	"fmt"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/dedup"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/inboxtx"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
)

// requireUnerased returns [inbox.ErrInFlight] if a failed message was erased while its handler ran.
// That rolls back the error text, which may contain the erased data, and ends the delivery's
// retries. Call it after writing the failure counts, which waits for a concurrent erasure.
func (s *Table) requireUnerased(ctx context.Context, failures []*Failure) error {
	var checked []*Failure
	var ids []string
	for _, f := range failures {
		if f.needsErasureCheck() {
			checked = append(checked, f)
			ids = append(ids, f.MessageID)
		}
	}
	if len(checked) == 0 {
		return nil
	}

	states, err := s.dedup.States(ctx, checked[0].Consumer, ids)
	if err != nil {
		return err
	}

	for i, f := range checked {
		erased, err := s.isErased(ctx, f, states[i])
		if err != nil {
			return err
		}
		if erased {
			return inbox.ErrInFlight
		}
	}

	return nil
}

// isErased reports whether the message of f has been erased. state is that of its inbox row.
func (s *Table) isErased(ctx context.Context, f *Failure, state string) (bool, error) {
	// An erasure leaves an inbox row that says "processed". Without one, the stored rows need not be read. The exception
	// is a "reused-" message, all of whose rows an erasure deletes, also while the inbox delivers it.
	mayBeDeleted := state == "" && rowformat.IsReused(f.MessageID) && f.Claim != nil
	if state != dedup.Processed && !mayBeDeleted {
		return false, nil
	}

	rows, err := s.facts.ReadMessage(ctx, f.Consumer, f.MessageID)
	if err != nil {
		return false, err
	}
	if mayBeDeleted && len(rows.Stored) == 0 {
		return true, nil
	}

	row := rows.CurrentRow()
	return row != nil && row.Erased, nil
}

// needsErasureCheck reports whether requireUnerased must check f. It need not in two cases:
//
// A provisional count stores no error text, so it cannot bring back erased data.
//
// A broker's message can fail before the inbox stage has confirmed its key. Other messages can arrive with the same
// ID, and the erasure of one must not keep their failures from being counted.
func (f *Failure) needsErasureCheck() bool {
	idMayChange := f.Options.Broker && !f.Options.KeyConfirmed && !f.Options.GeneratedID
	idMayBeShared := idMayChange && f.Claim == nil
	return !f.Options.CountsInAdvance && !idMayBeShared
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
	const noIncrement = 0
	placeholder := &Failure{Consumer: consumer, MessageID: id}
	if err := s.upsertCounts(ctx, []*Failure{placeholder}, noIncrement, inboxtx.Unescaped); err != nil {
		return err
	}

	return s.DeleteCount(ctx, consumer, id)
}
