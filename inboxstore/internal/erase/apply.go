package erase

import (
	"cmp"
	"context"
	"slices"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/cancel"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/dedup"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/facts"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/record"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
)

// This file writes what an [erasePlan] describes, for one consumer's rows of one message.
//
// An unfinished or dead message is first canceled, which finishes its row. Each finished row then loses its
// content, and records the time of the erasure, so that ForgetProcessed keeps the message's inbox row.
// The inbox rows lose their digests. Finally the history of attempts is deleted, because it holds error texts.

// applyErasure carries out a plan in the transaction of ctx. It returns cancel.ErrRowsChanged if the message has changed since
// c was read, and the caller then starts again.
func (r *call) applyErasure(ctx context.Context, e inbox.Erasure, c *facts.Message, plan erasePlan) error {
	if plan.locksFailureCount() {
		// Delete the message's failure count. A handler that fails during the erasure must not store a new error text,
		// which may contain the erased data. That write waits for this transaction, and sees the erasure.
		if err := r.failures.LockAndDeleteCount(ctx, c.Consumer, c.ID); err != nil {
			return err
		}
	}

	// A different message with the ID must not become a "reused-" row that the erasure misses.
	if err := r.failures.LockConflictsOf(ctx, c.Consumer, c.ID); err != nil {
		return err
	}

	if err := r.canceler.LockAndRecheck(ctx, c, c.Stored); err != nil {
		return err
	}

	rows, err := r.deleteDisplaced(ctx, c, plan.rows)
	if err != nil {
		return err
	}

	if plan.cancels {
		seq, err := r.cancelErased(ctx, c, plan.tenant)
		if err != nil {
			return err
		}

		// The canceled message may have blocked others with its ordering key.
		r.listeners.WakeAfterCommit(ctx, c.Consumer)

		// The cancellation has left one queued row, seq, and deleted the others. The originals of edits remain too.
		// Only these rows still need to be erased.
		rows = slices.DeleteFunc(slices.Clone(rows), func(f *facts.Row) bool { return !f.IsOriginal })
		rows = append(rows, &facts.Row{RowState: record.Canceled, Seq: seq})
	}

	for _, row := range rows {
		if err := r.eraseRow(ctx, row); err != nil {
			return err
		}
	}

	if plan.needsStrippedRow {
		if err := r.canceler.MoveDisplacedDead(ctx, c); err != nil {
			return err
		}
	}

	var marks inboxRowMarks
	marks.addMessage(e, c, plan)
	if err := r.applyMarks(ctx, marks); err != nil {
		return err
	}

	// Delete the message's history of attempts. If e names a tenant, the entries of other tenants remain.
	_, err = r.db.Exec(ctx, "delete_attempts", c.Consumer, c.ID, e.Tenant)
	return err
}

// locksFailureCount reports whether applying p must lock and delete the message's failure count, even if it has none.
func (p erasePlan) locksFailureCount() bool {
	return p.cancels || p.deletesFailureCount || p.needsStrippedRow
}

// deleteDisplaced deletes the displaced rows among the selected ones, also from c, and returns the others. It must
// precede a cancellation, which would keep such a row under a "reused-" ID.
func (r *call) deleteDisplaced(ctx context.Context, c *facts.Message, selected []*facts.Row) (others []*facts.Row, err error) {
	for _, row := range selected {
		if !row.Displaced {
			others = append(others, row)
			continue
		}

		if err := r.eraseRow(ctx, row); err != nil {
			return nil, err
		}
		c.Stored = slices.DeleteFunc(c.Stored, func(f *facts.Row) bool { return f == row })
	}

	return others, nil
}

// eraseRow removes the content of a finished row and marks it as erased. A row in any other state is deleted.
func (r *call) eraseRow(ctx context.Context, row *facts.Row) error {
	// On MySQL, a dead row can share its queue and ID with another row, so it is deleted by its number.
	if row.RowState == record.Dead {
		_, err := r.records.DeleteDead(ctx, row.Seq)
		return err
	}
	if !row.IsFinished() { // a retry that is displaced, or that another delivery has superseded
		_, err := r.records.DeleteInQueue(ctx, row.Queue, row.MessageID)
		return err
	}

	// The statement erase_stored_row clears the payload, digest, metadata, content type, source and ordering key. It
	// replaces the last error with editor, so nil clears that too. The original of an edited message must retain the
	// error's first line, which names the editor, because that line identifies the row as an original.
	var editor any
	if row.IsOriginal {
		editor = rowformat.EditorLine(row.By)
	}

	_, err := r.db.Exec(ctx, "erase_stored_row", row.Seq, editor)
	return err
}

// cancelErased cancels an unfinished or dead message, even if it is running, and returns its row
// number. A message that only its broker has gets an empty row, which records the cancellation.
func (r *call) cancelErased(ctx context.Context, c *facts.Message, tenant string) (seq int64, err error) {
	// A message that only its broker has is not stored. The zero fact, with row number 0, stands in for its row.
	row := cmp.Or(c.CurrentRow(), &facts.Row{})

	// Insert an inbox row for each ID under which the message is deduplicated, so that its redeliveries are
	// skipped.
	if c.InboxRow == nil {
		for _, key := range c.Keys(row) {
			if err := r.reserveErasedKey(ctx, c, erasedKey(key, row, tenant)); err != nil {
				return 0, err
			}
		}
	}

	seq = row.Seq
	if seq == 0 {
		// The new row would overwrite another tenant's dead row.
		if err := r.canceler.MoveDisplacedDead(ctx, c); err != nil {
			return 0, err
		}

		seq, err = r.insertEmpty(ctx, c, tenant)
		if err != nil {
			return 0, err
		}
	}

	const noDigest = 0
	return seq, r.canceler.MarkCanceled(ctx, c, seq, noDigest)
}

// erasedKey returns the key of the inbox row that an erasure inserts for key, one of the keys of the message in row.
func erasedKey(key inbox.Key, row *facts.Row, tenant string) inbox.Key {
	key.Tenant = cmp.Or(key.Tenant, tenant)
	key.Digest = 0

	// A dead message has freed its idempotency key, so that a corrected message can use it. An idempotency
	// key is also scoped by its tenant, so it is not reserved under a tenant that the row did not have.
	if row.RowState == record.Dead || row.Tenant != key.Tenant {
		key.IdempotencyKey = ""
	}

	return key
}

// reserveErasedKey inserts an inbox row for key, one of the keys of the message in c. If another message has the
// idempotency key, the row gets only the ID. It returns cancel.ErrRowsChanged if the message's own ID already has a row.
func (r *call) reserveErasedKey(ctx context.Context, c *facts.Message, key inbox.Key) error {
	row, err := r.dedup.InsertOrRead(ctx, key)
	if err != nil {
		return err
	}

	if row.State != dedup.Inserted && key.IdempotencyKey != "" { // another message may have the idempotency key
		key.IdempotencyKey = ""
		row, err = r.dedup.InsertOrRead(ctx, key)
		if err != nil {
			return err
		}
	}

	if row.State != dedup.Inserted && key.MessageID == c.ID { // the inbox row was inserted since c was read
		return cancel.ErrRowsChanged
	}

	// The new inbox row is already processed, so the update changes only its time. With that time, the row also counts
	// for a renamed consumer; see InboxRowTime. MarkCanceled does the same for the row with the message's own ID.
	if row.State == dedup.Inserted && key.MessageID != c.ID {
		withoutDigest := inbox.Key{Consumer: c.Consumer, MessageID: key.MessageID}
		if _, err := r.dedup.SetProcessed(ctx, withoutDigest, dedup.Processed, c.InboxRowTime()); err != nil {
			return err
		}

		// The message's own row records the erasure only for its ID.
		return r.applyMarks(ctx, inboxRowMarks{stripped: []facts.Ref{facts.RefOf(key)}})
	}

	return nil
}

// insertEmpty stores a dead row without content for the message, and returns its number.
//
// cancelErased turns it into a canceled row in the same transaction, so it is never visible as dead.
func (r *call) insertEmpty(ctx context.Context, c *facts.Message, tenant string) (seq int64, err error) {
	empty := inbox.Key{Consumer: c.Consumer, MessageID: c.ID, Tenant: tenant}
	topic := ""
	if c.Failure != nil {
		topic = c.Failure.Topic
	}

	return r.records.InsertEmptyDead(ctx, empty, topic)
}
