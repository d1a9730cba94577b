package inboxstore

import (
	"context"
	"errors"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
)

// A dead message does not reserve its ID, so a different message can take it. The dead row stays under that ID until
// the other message needs the row's place, or an operator replays it. It then moves to its "reused-" ID. Every function
// in this file runs in the transaction of ctx.

// makeRoomForDeath prepares the consumer's main queue for the dead row of r, which is not in that queue yet. If a
// different message is dead under the ID, that message moves to its "reused-" ID.
//
// A message whose dead hook has committed must keep its ID, or its duplicates would run. makeRoomForDeath then returns
// [delivery.ErrConflict].
func (s *sqlRetries) makeRoomForDeath(ctx context.Context, r *record) error {
	dead, err := s.records.readInQueue(ctx, r.key.Consumer, r.key.MessageID)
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

	_, err = s.records.moveToReusedID(ctx, dead.seq)
	return err
}

// moveIfIDTaken prepares the replay of the locked dead row seq. If a different message is processed, accepted or in the
// retry queue under its ID, the row moves to its "reused-" ID. The result is the row to replay, or nil if none is left.
func (s *sqlRetries) moveIfIDTaken(ctx context.Context, seq int64) (*record, error) {
	r, err := s.records.readRecord(ctx, seq)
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
			return s.records.moveToReusedID(ctx, seq)
		}

		// The lists hide a superseded row only if it has a digest.
		if lacksDigest {
			return r, s.records.saveIdentity(ctx, r)
		}
		return r, nil
	}

	retry, err := s.records.readInQueue(ctx, rowformat.RetryQueue(r.key.Consumer), r.key.MessageID)
	if err != nil {
		return nil, err
	}
	if retry != nil && !r.duplicates(retry) {
		return s.records.moveToReusedID(ctx, seq)
	}

	return r, nil
}

// markDeadOrReused is markDead for a caller that cannot store the message again. If the ID belongs to a different
// message, the row becomes dead under its "reused-" ID.
func (s *sqlRetries) markDeadOrReused(ctx context.Context, r *record, escape escapeFunc) error {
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

	moved, err := s.records.moveToReusedID(ctx, r.seq)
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
	if former := s.dedup.formerName(r.key.Consumer); former != "" {
		consumers = append(consumers, former)
	}

	for _, consumer := range consumers {
		if err := s.failures.lockConflictsOf(ctx, consumer, r.conflictsWith); err != nil {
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
