package retries

import (
	"context"
	"errors"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/dedup"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/inboxtx"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/record"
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
func (s *Transitions) makeRoomForDeath(ctx context.Context, r *record.Record) error {
	dead, err := s.records.ReadInQueue(ctx, r.Key.Consumer, r.Key.MessageID)
	if err != nil {
		return err
	}
	if dead == nil || dead.State != record.Dead || r.Duplicates(dead) {
		return nil
	}

	hookState, err := s.dedup.State(ctx, rowformat.DeadHookConsumer(r.Key.Consumer), r.Key.MessageID)
	if err != nil {
		return err
	}
	if hookState != "" {
		return delivery.ErrConflict
	}

	_, err = s.records.MoveToReusedID(ctx, dead.Seq)
	return err
}

// moveIfIDTaken prepares the replay of the locked dead row seq. If a different message is processed, accepted or in the
// retry queue under its ID, the row moves to its "reused-" ID. The result is the row to replay, or nil if none is left.
func (s *Transitions) moveIfIDTaken(ctx context.Context, seq int64) (*record.Record, error) {
	r, err := s.records.Read(ctx, seq)
	if r == nil {
		return nil, err
	}

	lacksDigest := r.Key.Digest == 0
	r.Key = r.AsCopy().KeyWithDigest()

	// Only the ID decides. An earlier row of the same replay can take the idempotency key, which must not change the result.
	original, err := s.dedup.Find(ctx, inbox.Key{Consumer: r.Key.Consumer, MessageID: r.Key.MessageID})
	if err != nil {
		return nil, err
	}
	if dedup.IsProcessedOrAccepted(original.State) {
		if r.DiffersOnlyByEstimate(original.Key) {
			r.AwaitsFinalKey = true
			return r, nil
		}
		if !r.DuplicatesInboxRow(original.Key) {
			return s.records.MoveToReusedID(ctx, seq)
		}

		// The lists hide a superseded row only if it has a digest.
		if lacksDigest {
			return r, s.records.SaveIdentity(ctx, r)
		}
		return r, nil
	}

	retry, err := s.records.ReadInQueue(ctx, rowformat.RetryQueue(r.Key.Consumer), r.Key.MessageID)
	if err != nil {
		return nil, err
	}
	if retry != nil && !r.Duplicates(retry) {
		return s.records.MoveToReusedID(ctx, seq)
	}

	return r, nil
}

// markDeadOrReused is markDead for a caller that cannot store the message again. If the ID belongs to a different
// message, the row becomes dead under its "reused-" ID.
func (s *Transitions) markDeadOrReused(ctx context.Context, r *record.Record, escape inboxtx.Escape) error {
	err := s.markDead(ctx, r, escape)
	if !errors.Is(err, delivery.ErrConflict) {
		return err
	}

	// Saving the failure also ends the caller's lease, which would prevent the move.
	const noDelay = 0
	r.State = record.Pending
	if err := s.update(ctx, r, noDelay, escape); err != nil {
		return err
	}

	moved, err := s.records.MoveToReusedID(ctx, r.Seq)
	if moved == nil {
		return err
	}
	return s.markDead(ctx, moved, escape)
}

// requireConflictUnerased returns [delivery.ErrDuplicate] if r is the dead letter of a conflict with an erased message.
// The letter would store the erased data again.
func (s *Transitions) requireConflictUnerased(ctx context.Context, r *record.Record) error {
	if r.ConflictsWith == "" {
		return nil
	}

	consumers := []string{r.Key.Consumer}
	if former := s.dedup.FormerName(r.Key.Consumer); former != "" {
		consumers = append(consumers, former)
	}

	for _, consumer := range consumers {
		if err := s.failures.LockConflictsOf(ctx, consumer, r.ConflictsWith); err != nil {
			return err
		}

		rows, err := s.facts.ReadMessage(ctx, consumer, r.ConflictsWith)
		if err != nil {
			return err
		}
		if row := rows.CurrentRow(); row != nil && row.Erased {
			return delivery.ErrDuplicate
		}
	}

	return nil
}
