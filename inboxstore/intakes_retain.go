package inboxstore

import (
	"context"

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
func (s sqlIntakes) CountWrites(ctx context.Context) (delivery.WriteCount, error) {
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
		return delivery.WriteCount{}, wrap("count the writes of the intake's function", err)
	}

	return count, nil
}

// Callers implements [delivery.IntakeStore].
func (s sqlIntakes) Callers() *delivery.IntakeCallers { return s.callers }

// Retain implements [delivery.IntakeStore]. It makes the intake's inbox row outlast the death of the target's
// message, so that a redelivery does not repeat the intake's other effects.
func (s sqlIntakes) Retain(ctx context.Context, target, id string, in rowformat.Intake) error {
	// If the target has skipped the message as a duplicate, Accept has deleted the intake's inbox row, so it is
	// inserted again. If the row still exists, restoreInboxRow changes nothing.
	if _, err := s.restoreInboxRow(ctx, &in); err != nil {
		return wrap("retain the intake's deduplication record", err)
	}

	err := writeInSavepoint(ctx, s.db, func(ctx context.Context, escape escapeFunc) error {
		return s.setRetained(ctx, target, id, in, escape)
	})
	return wrap("retain the intake's deduplication record", err)
}

// setRetained sets [rowformat.Intake.Retained] in the delivery header of the target's unprocessed row with the given
// ID. That header is part of the row's metadata, and records which intake has stored the message. setRetained does
// nothing unless the header has the same consumer and message ID as the argument in.
func (s sqlIntakes) setRetained(ctx context.Context, target, id string, in rowformat.Intake, escape escapeFunc) error {
	var seq int64
	var metadata string

	// The two unused columns are the state and the payload.
	found, err := s.db.Row(ctx, "find_unprocessed", []any{target, id}, &seq, new(string), new([]byte), &metadata)
	if err != nil {
		return err
	}
	if !found {
		return nil
	}

	_, origin := rowformat.Parse(target, id, nil, metadata)
	from := origin.Intake
	sameMessage := from.HasRow() && from.Consumer == in.Consumer && from.MessageID == in.MessageID
	if !sameMessage || from.Retained {
		return nil
	}

	r, err := s.lockUnleased(ctx, seq)
	if err != nil {
		return err
	}

	// The row is leased or gone, so an earlier run of the intake has stored it. Its delivery has already read the
	// header without the flag, and would delete the intake's inbox row if the message became dead. This run must
	// therefore fail, and be repeated when that delivery has ended.
	if r == nil || r.origin.Intake == nil {
		return delivery.ErrLastAttemptUnfinished
	}

	r.origin.Intake.Retained = true
	return s.relabel(ctx, r, escape)
}

// lockUnleased locks and loads the stored message with the row number seq, without its payload. It returns nil if the
// row is gone or has an unexpired lease.
func (s sqlIntakes) lockUnleased(ctx context.Context, seq int64) (*record, error) {
	const noLeaseToken = "" // makes lock_stored_row select only a row without a current lease

	r := &record{seq: seq}
	found, err := s.db.Row(ctx, "lock_stored_row", []any{seq, noLeaseToken}, r.lockScanDest()...)
	if err != nil {
		return nil, err
	}
	if !found {
		return nil, nil
	}

	r.decode()
	return r, nil
}

// relabel saves the message ID, the delivery header and the error of r, whose row the caller has locked.
func (s sqlIntakes) relabel(ctx context.Context, r *record, escape escapeFunc) error {
	_, err := s.db.Exec(ctx, "relabel_stored_row", r.seq, r.key.MessageID, escape(r.metadata()), nullable(escape(r.lastError.String)))
	return err
}
