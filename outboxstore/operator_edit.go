package outboxstore

import (
	"context"
	"database/sql"
	"errors"
	"fmt"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/queue/sqlqueue"
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// This file implements Edit, with which an operator repairs a dead message. One transaction saves a copy of the row
// (the original), changes the row, and requeues it. In the statements' names, "staged" means an outbox row.

// Edit describes a change to a dead message. See [Store.Edit].
type Edit = inbox.Edit

// Edit replaces the payload or metadata of a dead row, and requeues the row as [Store.Requeue]
// does. The message ID does not change. A row that is not dead is skipped and not counted as
// changed.
//
// The original version and the editor's name are retained for at least 30 days, in an [Edited] row.
// Use [Store.Find] to get that row's sequence number and [Store.Read] to read it.
func (s *Store) Edit(ctx context.Context, seq int64, change Edit) (Changed, error) {
	if err := s.Validate(); err != nil {
		return Changed{}, err
	}
	if err := errors.Join(change.Validate(), s.table.limits.validateEdit(change)); err != nil {
		return Changed{}, err
	}
	return s.operator.edit(ctx, seq, change)
}

// edit runs [sqlOperator.editAndRequeue] in a new transaction, even if ctx carries one. After the commit, it wakes the
// forwarders of all processes.
func (o *sqlOperator) edit(ctx context.Context, seq int64, change Edit) (Changed, error) {
	// If the database's encoding cannot represent the new text, the edit is repeated with escapes.
	changed := Changed{Asked: 1}
	err := storage.RetryEscaped(func(escape func(string) string) error {
		return o.db.InNewTx(ctx, func(ctx context.Context) (err error) {
			changed.Changed, err = o.editAndRequeue(ctx, seq, change, escape)
			return err
		}, uow.At(sql.LevelReadCommitted))
	})
	if err != nil {
		// The original and the requeued row get new sequence numbers. explainSeqConflict adds a remedy if the table's
		// sequence has issued a number that is already in use.
		return Changed{Asked: 1}, fmt.Errorf("outboxstore: edit: %w", o.table.explainSeqConflict(err))
	}

	if changed.Changed > 0 {
		o.queue.WakeEverywhere(ctx)
	}

	return changed, nil
}

// editAndRequeue locks row seq, saves its original, applies change and requeues the row, in the transaction
// of ctx. It returns the number of rows requeued, which is 0 if the row is not dead.
//
// escape converts text for a database whose encoding cannot represent it; see [storage.RetryEscaped].
func (o *sqlOperator) editAndRequeue(ctx context.Context, seq int64, change Edit, escape func(string) string) (int, error) {
	// The statement locks the row with an update that changes nothing. It affects no row unless the message is dead.
	locked, err := o.db.Exec(ctx, "lock_outbox_dead", seq)
	if err != nil {
		return 0, err
	}
	if locked == 0 {
		return 0, nil
	}

	// Trailing whitespace in the metadata, the suffix, records whether a payload without bytes is nil or empty.
	// statements.Apply, below, writes new metadata without a suffix. The suffixed text is therefore computed now, while
	// the old suffix can still be read, and written in a second update after Apply.
	suffixed, err := o.suffixedMetadata(ctx, seq, change)
	if err != nil {
		return 0, err
	}

	// SaveOriginal inserts the original as a published row, under a numbered variant of its topic. Edit replaces the
	// payload, the metadata or both.
	statements := storage.EditStatements{
		SaveOriginal: "save_outbox_original",
		Edit:         "edit_outbox_dead",
		Exec: func(statement string, args ...any) (int64, error) {
			return o.db.Exec(ctx, statement, args...)
		},
	}
	if err := statements.Apply(seq, change, escape); err != nil {
		return 0, err
	}

	if suffixed != "" {
		// The nil argument keeps the payload.
		if _, err := o.db.Exec(ctx, "edit_outbox_dead", seq, nil, escape(suffixed)); err != nil {
			return 0, err
		}
	}

	// requeue takes a JSON array of sequence numbers. It makes the row pending under a new number, which it returns.
	requeued, err := sqlrun.All(ctx, o.db, "requeue_dead_rows", []any{fmt.Sprintf("[%d]", seq)}, sqlrun.Column[int64])
	return len(requeued), err
}

// suffixedMetadata returns the metadata that the locked dead row seq must have after change, or "" if the
// row needs no suffix. The suffix tells a nil payload from an empty one; see [sqlqueue.PayloadSuffix].
func (o *sqlOperator) suffixedMetadata(ctx context.Context, seq int64, change Edit) (string, error) {
	// A payload with bytes needs no suffix.
	if len(change.Payload) > 0 {
		return "", nil
	}

	// The statement "list_messages" reads a page of rows. This filter makes the page start at seq, and hold one row.
	var r sqlqueue.MessageColumns
	onlyRow := Filter{State: Dead, After: seq - 1, Limit: 1}
	err := o.db.Each(ctx, "list_messages", onlyRow.listArgs(withoutPayloads), func(scan sqlrun.Scan) error {
		var skip any // for the columns that describe the row's state
		return scan(append(r.Dest(), &skip, &skip, &skip, &skip, &skip, &skip, &skip, &skip)...)
	})
	if err != nil {
		return "", err
	}

	// The list statement returns the next dead row if this one is missing.
	if r.Seq != seq {
		return "", nil
	}

	object, suffix := sqlqueue.CutPayloadSuffix(r.Metadata)
	if change.Payload != nil { // the edit empties the payload
		suffix = sqlqueue.PayloadSuffix(change.Payload)
	}
	if suffix == "" {
		return "", nil
	}

	if change.Metadata != nil {
		object, err = encodeMetadata(change.Metadata)
		if err != nil {
			return "", err
		}
	}

	return object + suffix, nil
}
