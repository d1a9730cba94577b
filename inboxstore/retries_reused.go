package inboxstore

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	ident "github.com/watermill-inbox/watermill-inbox/internal/delivery/identity"
	"github.com/watermill-inbox/watermill-inbox/internal/knownid"
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
)

// A dead message does not reserve its ID, so a different message can take it. The dead row stays under that ID until
// the other message needs the row's place, or an operator replays it. It then moves to its "reused-" ID. Every function
// in this file runs in the transaction of ctx.

// asReusedRow returns r under its "reused-" ID. r must have its payload.
//
// Like every such row, the result counts as an accepted message, so that its replay runs under the new ID.
func (r *record) asReusedRow() *record {
	key := r.asCopy().KeyWithDigest()
	if key.Digest == 0 { // an earlier release has stored the row, and only its edited content is left
		key.Digest = knownid.Digest(key.MessageID, r.message.Payload, r.message.Metadata)
	}

	// The key of an accepted message is final, so an estimate could make the replay a duplicate.
	key.IdempotencyKey = r.confirmedKey().IdempotencyKey

	moved := *r
	moved.key = key
	moved.key.MessageID = ident.ReusedID(key)
	moved.origin = rowformat.Origin{Intake: r.origin.Intake.WithoutRow()}

	cause := fmt.Sprintf("a different message has taken the ID %s", key.MessageID)
	if r.lastError.String != "" {
		cause += "; last error: " + r.lastError.String
	}
	moved.setFailure(cause, r.attempts)

	return &moved
}

// moveToReusedID gives row seq its "reused-" ID, and returns the row as it is then. The row keeps its number, queue and
// state. It returns [inbox.ErrInFlight] if the row is missing or leased.
//
// That ID can already have a row, which holds the same message. If that row is dead, it is replaced. Otherwise an
// operator has replayed the message, so row seq is deleted, and the result is nil.
func moveToReusedID(ctx context.Context, db *sqlrun.Runner, seq int64) (*record, error) {
	const noLeaseToken = ""
	locked, err := db.Row(ctx, "lock_stored_row", []any{seq, noLeaseToken}, new(record).lockScanDest()...)
	if err != nil {
		return nil, err
	}
	if !locked {
		return nil, inbox.ErrInFlight
	}

	r, err := readRecord(ctx, db, seq)
	if err != nil {
		return nil, err
	}
	moved := r.asReusedRow()

	var otherSeq int64
	var otherState string
	found, err := db.Row(ctx, "find_stored_row", []any{r.key.Consumer, moved.key.MessageID}, &otherSeq, &otherState)
	if err != nil {
		return nil, err
	}
	if found && otherState != storedDead {
		_, err := db.Exec(ctx, "delete_stored_row", seq)
		return nil, err
	}
	if found {
		if _, err := queryConsumers(ctx, db, "discard_dead", seqList(otherSeq)); err != nil {
			return nil, err
		}
	}

	return moved, saveIdentity(ctx, db, moved)
}

// moveDeadToReusedID is moveToReusedID for a caller that only needs the ID of the dead row seq to become free.
func (s *storedRows) moveDeadToReusedID(ctx context.Context, seq int64) error {
	_, err := moveToReusedID(ctx, s.db, seq)
	return err
}

// saveIdentity writes the ID, idempotency key, metadata, error and digest of r to its row, which the caller has locked.
func saveIdentity(ctx context.Context, db *sqlrun.Runner, r *record) error {
	// The database's encoding may lack a character that decoding the metadata has unescaped.
	metadata := storage.EscapeASCII(r.metadata())

	_, err := db.Exec(ctx, "set_stored_identity", r.seq, r.key.MessageID, nullable(r.key.IdempotencyKey), metadata,
		r.lastError.String, knownid.Arg(r.key.Digest))
	return err
}

// makeRoomForDeath prepares the consumer's main queue for the dead row of r, which is not in that queue yet. If a
// different message is dead under the ID, that message moves to its "reused-" ID.
//
// A message whose dead hook has committed must keep its ID, or its duplicates would run. makeRoomForDeath then returns
// [delivery.ErrConflict].
func (s *storedRows) makeRoomForDeath(ctx context.Context, r *record) error {
	dead, err := s.readInQueue(ctx, r.key.Consumer, r.key.MessageID)
	if err != nil {
		return err
	}
	if dead == nil || dead.state != storedDead || r.duplicates(dead) {
		return nil
	}

	hookState, err := s.dedup.inboxState(ctx, rowformat.DeadHookConsumer(r.key.Consumer), r.key.MessageID)
	if err != nil {
		return err
	}
	if hookState != "" {
		return delivery.ErrConflict
	}

	return s.moveDeadToReusedID(ctx, dead.seq)
}

// moveIfIDTaken prepares the replay of the locked dead row seq. If a different message is processed, accepted or in the
// retry queue under its ID, the row moves to its "reused-" ID. The result is the row to replay, or nil if none is left.
func (s *transitions) moveIfIDTaken(ctx context.Context, seq int64) (*record, error) {
	r, err := readRecord(ctx, s.db, seq)
	if r == nil {
		return nil, err
	}

	lacksDigest := r.key.Digest == 0
	r.key = r.asCopy().KeyWithDigest()

	// Only the ID decides. An earlier row of the same replay can take the idempotency key, which must not change the result.
	original, err := s.dedup.findRow(ctx, inbox.Key{Consumer: r.key.Consumer, MessageID: r.key.MessageID})
	if err != nil {
		return nil, err
	}
	if isProcessedOrAccepted(original.state) {
		if r.differsOnlyByEstimate(original.key) {
			r.awaitsFinalKey = true
			return r, nil
		}
		if !r.duplicatesInboxRow(original.key) {
			return moveToReusedID(ctx, s.db, seq)
		}

		// The lists hide a superseded row only if it has a digest.
		if lacksDigest {
			return r, saveIdentity(ctx, s.db, r)
		}
		return r, nil
	}

	retry, err := s.rows.readInQueue(ctx, rowformat.RetryQueue(r.key.Consumer), r.key.MessageID)
	if err != nil {
		return nil, err
	}
	if retry != nil && !r.duplicates(retry) {
		return moveToReusedID(ctx, s.db, seq)
	}

	return r, nil
}

// markDeadOrReused is markDead for a caller that cannot store the message again. If the ID belongs to a different
// message, the row becomes dead under its "reused-" ID.
func (s *transitions) markDeadOrReused(ctx context.Context, r *record, escape escapeFunc) error {
	err := s.markDead(ctx, r, escape)
	if !errors.Is(err, delivery.ErrConflict) {
		return err
	}

	// Saving the failure also ends the caller's lease, which would prevent the move.
	const noDelay = 0
	r.state = storedPending
	if err := s.update(ctx, r, noDelay, escape); err != nil {
		return err
	}

	moved, err := moveToReusedID(ctx, s.db, r.seq)
	if moved == nil {
		return err
	}
	return s.markDead(ctx, moved, escape)
}

// requireConflictUnerased returns [delivery.ErrDuplicate] if r is the dead letter of a conflict with an erased message.
// The letter would store the erased data again.
func (s *sqlRetries) requireConflictUnerased(ctx context.Context, r *record) error {
	if r.conflictsWith == "" {
		return nil
	}

	consumers := []string{r.key.Consumer}
	if former, renamed := s.dedup.allFormerNames.Load(r.key.Consumer); renamed {
		consumers = append(consumers, former.(string))
	}

	for _, consumer := range consumers {
		if err := lockConflictsOf(ctx, s.db, consumer, r.conflictsWith); err != nil {
			return err
		}

		rows, err := s.facts.readMessage(ctx, consumer, r.conflictsWith)
		if err != nil {
			return err
		}
		if row := rows.currentRow(); row != nil && row.Erased {
			return delivery.ErrDuplicate
		}
	}

	return nil
}

// lockConflictsOf makes the erasure of an ID and the dead letters of its conflicts wait for each other, until the
// transaction ends. A later letter then sees the erasure, and a later erasure can find the letter.
//
// The message's own rows cannot serve as the lock, because a running handler holds them. The lock is a failure count
// under a name that no consumer has.
func lockConflictsOf(ctx context.Context, db *sqlrun.Runner, consumer, id string) error {
	return lockAndDeleteFailureCount(ctx, db, conflictLockName(consumer), id)
}

// conflictLockName returns the name under which [lockConflictsOf] locks the IDs of a consumer. On MySQL, the name of a
// failure count has at most [inbox.MaxID] bytes, so a consumer that leaves no room for the suffix is hashed.
func conflictLockName(consumer string) string {
	if len(consumer)+len(rowformat.RetrySuffix) > inbox.MaxID {
		consumer = fmt.Sprintf("%x", sha256.Sum256([]byte(consumer)))
	}
	return rowformat.RetryQueue(consumer)
}

// lockAndDeleteFailureCount deletes a failure count, and makes its other writers wait until the transaction ends. A
// delete locks nothing if there is no count, so an upsert first creates or locks the row.
func lockAndDeleteFailureCount(ctx context.Context, db *sqlrun.Runner, consumer, id string) error {
	const (
		noTopic         = ""
		noError         = ""
		noIncrement     = 0
		failedInHandler = false
	)
	args := []any{consumer, id, noTopic, noError, noIncrement, failedInHandler}
	if _, err := db.Row(ctx, "increment_failure_count", args, new(int)); err != nil {
		return err
	}

	_, err := db.Exec(ctx, "delete_failure_count", consumer, id)
	return err
}
