package inboxstore

import (
	"context"
	"errors"
	"maps"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// Edit describes the changes that [Store.EditDead] applies to a dead message.
type Edit = inbox.Edit

// EditDead changes the payload or metadata of a dead message and replays it under the same ID, as
// [Store.ReplayDead] does. If the message cannot be replayed, nothing is changed. A redelivery of the
// unedited message is still a duplicate.
//
// A copy of the unedited message is saved with the editor's name. [Store.Find] reports the row
// number of that copy, and [Store.ReadEdited] reads it. [Store.Purge] deletes it after 30 days plus
// [Retention.Stored], or never if Retention.Stored is zero or negative.
func (s *Store) EditDead(ctx context.Context, seq int64, m Edit) (Changed, error) {
	if err := s.Validate(); err != nil {
		return Changed{}, err
	}

	return s.operator.editDead(ctx, seq, m)
}

// editDead edits and replays a dead message in one separate transaction, and then wakes its consumer's subscribers in
// all processes. A message that cannot be replayed, or that stays locked, is not an error and is not changed.
func (s *sqlOperator) editDead(ctx context.Context, seq int64, m inbox.Edit) (outboxstore.Changed, error) {
	if err := validateEdit(ctx, s.readDead, seq, m); err != nil {
		return outboxstore.Changed{}, err
	}

	changed := outboxstore.Changed{Asked: 1}
	var consumers []string

	err := writeSeparately(ctx, s.db, func(ctx context.Context, escape escapeFunc) (err error) {
		if err := s.edit(ctx, seq, m, escape); err != nil {
			return err
		}

		// replay returns the consumer of each row that it has replayed. If there is none, the error rolls back the
		// edit.
		consumers, err = s.retries.replay(ctx, []int64{seq})
		if err != nil {
			return err
		}
		if len(consumers) == 0 {
			return errNotReplayable
		}
		return nil
	})
	if errors.Is(err, errNotReplayable) || s.db.Work().Class(err) == dialect.LockTimeout {
		return changed, nil
	}
	if err != nil {
		return changed, wrap("edit", err)
	}

	changed.Changed = 1
	s.listeners.wakeEverywhere(ctx, consumers[0])
	return changed, nil
}

// validateEdit validates an edit. It does not check metadata entries that are copied unchanged from
// the dead message, because they may hold binary data that would fail the check.
func validateEdit(ctx context.Context, read func(context.Context, int64) (deadRow, error), seq int64, e inbox.Edit) error {
	err := e.Validate()
	if err == nil {
		return nil
	}
	if e.Metadata == nil {
		return err
	}

	// The message is read only for an edit that has failed the check. If the read fails, all entries are checked
	// again, so the caller gets the validation error.
	if row, err := read(ctx, seq); err == nil {
		e.Metadata = maps.Clone(e.Metadata)
		maps.DeleteFunc(e.Metadata, func(key, value string) bool {
			stored, found := row.Envelope.Message.Metadata[key]
			return found && stored == value
		})
	}

	return e.Validate()
}

// errNotReplayable rolls back an edit whose message cannot be replayed.
var errNotReplayable = errors.New("the message is no longer dead, or another message has its ID or idempotency key")

// edit saves a copy of a dead message and then changes the message, in the transaction of ctx. It returns
// errNotReplayable if the row is no longer dead.
func (s *sqlOperator) edit(ctx context.Context, seq int64, m inbox.Edit, escape escapeFunc) error {
	// lock_inbox_dead locks the row if it is dead, and changes nothing. No replay or discard can then come between the
	// following steps.
	locked, err := s.db.Exec(ctx, "lock_inbox_dead", seq)
	if err != nil {
		return err
	}
	if locked == 0 {
		return errNotReplayable
	}

	r, err := s.readDeadRecord(ctx, seq)
	if err != nil {
		return err
	}

	// The digest is that of the unedited message, so that a redelivery of the original is still a duplicate. The saved
	// original gets none.
	if _, err := s.records.storeMissingDigest(ctx, seq); err != nil {
		return err
	}

	// The metadata column also holds the library's header, which must survive the edit. applyEdit applies the edit to
	// the copy in memory, and updates its header. The column's new value is encoded from that copy.
	applyEdit(r, m)
	m.Metadata = rowformat.EncodeMap(r.queue, r.key.MessageID, r.message, r.origin)

	// save_inbox_original inserts the copy of the original. edit then replaces the payload and metadata of the dead row.
	statements := storage.EditStatements{
		SaveOriginal: "save_inbox_original",
		Edit:         "edit_inbox_dead",
		Exec: func(statement string, args ...any) (int64, error) {
			return s.db.Exec(ctx, statement, args...)
		},
	}
	return statements.Apply(seq, m, escape)
}

// readDeadRecord loads the ID and metadata of a dead message. It reuses the SQL statement that lists
// dead messages.
func (s *sqlOperator) readDeadRecord(ctx context.Context, seq int64) (*record, error) {
	var r record
	var metadata string
	skip := new(any)

	// The statement returns the first listed dead row after seq - 1. That is another row, or none, if the message has
	// been delivered again since its death. Only the row number, queue, message ID and metadata are scanned.
	args := []any{anyConsumer, anyTopic, anyError, anyAge, seq - 1, oneRow, withoutPayload, anyTenant}
	_, err := s.db.Row(ctx, "list_dead", args,
		&r.seq, &r.queue, skip, &r.key.MessageID, skip, skip, skip, skip, &metadata, skip, skip, skip, skip, skip, skip)
	if err != nil {
		return nil, err
	}
	if r.seq != seq {
		return nil, errNotReplayable
	}

	r.message, r.origin = rowformat.Parse(r.queue, r.key.MessageID, []byte{}, metadata)
	return &r, nil
}

// EditedRow is the saved original of a dead message that was edited and replayed.
type EditedRow struct {
	// DeadRow is the original message. Its DiedAt field holds the time of the edit.
	DeadRow
	// By names the person who edited the message.
	By string
}

// editedRow is the saved original of an edited message.
type editedRow struct {
	deadRow
	By string // the editor
}

// ReadEdited returns the original of a message that [Store.EditDead] changed. seq is the row number
// of the saved original. ReadEdited returns [ErrNoRow] if there is no such row.
func (s *Store) ReadEdited(ctx context.Context, seq int64) (EditedRow, error) {
	if err := s.Validate(); err != nil {
		return EditedRow{}, err
	}

	row, err := s.operator.readEdited(ctx, seq)
	return EditedRow{DeadRow: DeadRow(row.deadRow), By: row.By}, err
}

// readEdited reads the saved original in row seq. EditDead has made two additions to such a row: a suffix on its
// consumer, which contains OriginalMark, and the editor's name as the first line of its last error. readEdited removes
// both, and returns the name in By. A row that lacks either is an ordinary processed message, and yields ErrNoRow.
func (s *sqlOperator) readEdited(ctx context.Context, seq int64) (editedRow, error) {
	rows, err := sqlrun.AllInNewTx(ctx, s.db, "read_inbox_original", []any{seq, rowformat.OriginalMark}, scanDead, uow.ReadOnly())
	if err != nil {
		return editedRow{}, wrap("read original of edited message", err)
	}
	if len(rows) == 0 {
		return editedRow{}, errNoRow
	}

	row := editedRow{deadRow: rows[0]}
	var found bool
	row.Consumer, row.By, row.LastError, found = rowformat.ParseOriginal(row.Consumer, row.LastError)
	if !found {
		return row, errNoRow
	}

	return row, nil
}
