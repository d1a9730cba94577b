package intake

import (
	"context"

	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/inboxtx"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
)

// An intake is a consumer that receives messages from a broker, and stores them for a throttled consumer, the
// target. When the target's message becomes dead, the intake's inbox row is normally deleted, so that a redelivery
// is handled again. That is wrong if the intake's function has also had other effects, such as writes, which a
// redelivery would repeat. This file detects such writes, and flags the stored message so that the intake's row is
// retained.

// CountWrites implements [delivery.IntakeStore]. It returns the database's count of the writes on the transaction's
// connection. An intake compares two counts to detect that its function has had other effects. The count is unknown if
// the statement returns no row.
func (s *Rows) CountWrites(ctx context.Context) (delivery.WriteCount, error) {
	// Each row is a named counter. MySQL has one for each kind of write, so they are added up.
	var count delivery.WriteCount
	err := s.db.Each(ctx, "count_writes", nil, func(scan sqlrun.Scan) error {
		var name string
		var writes int64
		if err := scan(&name, &writes); err != nil {
			return err
		}

		count.Writes += writes
		count.Known = true
		return nil
	})
	if err != nil {
		return delivery.WriteCount{}, inboxtx.Wrap("count the writes of the intake's function", err)
	}

	return count, nil
}

// Callers implements [delivery.IntakeStore].
func (s *Rows) Callers() *delivery.IntakeCallers { return s.callers }

// Retain implements [delivery.IntakeStore]. It makes the intake's inbox row outlast the death of the target's
// message, so that a redelivery does not repeat the intake's other effects.
func (s *Rows) Retain(ctx context.Context, target, id string, in rowformat.Intake) error {
	// If the target has skipped the message as a duplicate, Accept has deleted the intake's inbox row, so it is
	// inserted again. If the row still exists, RestoreInboxRow changes nothing.
	if _, err := s.RestoreInboxRow(ctx, &in); err != nil {
		return inboxtx.Wrap("retain the intake's deduplication record", err)
	}

	err := inboxtx.WriteInSavepoint(ctx, s.db, func(ctx context.Context, escape inboxtx.Escape) error {
		return s.setRetained(ctx, target, id, in, escape)
	})
	return inboxtx.Wrap("retain the intake's deduplication record", err)
}

// setRetained sets [rowformat.Intake.Retained] in the delivery header of the target's unprocessed row with the given
// ID. That header is part of the row's metadata, and records which intake has stored the message. setRetained does
// nothing unless the header has the same consumer and message ID as the argument in.
func (s *Rows) setRetained(ctx context.Context, target, id string, in rowformat.Intake, escape inboxtx.Escape) error {
	stored, err := s.records.FindUnprocessed(ctx, target, id)
	if err != nil {
		return err
	}
	if stored == nil {
		return nil
	}

	from := stored.Origin.Intake
	sameMessage := from.HasRow() && from.Consumer == in.Consumer && from.MessageID == in.MessageID
	if !sameMessage || from.Retained {
		return nil
	}

	r, err := s.records.LockUnleased(ctx, stored.Seq)
	if err != nil {
		return err
	}

	// The row is leased or gone, so an earlier run of the intake has stored it. Its delivery has already read the
	// header without the flag, and would delete the intake's inbox row if the message became dead. This run must
	// therefore fail, and be repeated when that delivery has ended.
	if r == nil || r.Origin.Intake == nil {
		return delivery.ErrLastAttemptUnfinished
	}

	r.Origin.Intake.Retained = true
	return s.records.Relabel(ctx, r, escape)
}
