package operator

import (
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/inboxtx"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/record"
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// EditDead edits and replays a dead message in one separate transaction, and then wakes its consumer's subscribers in
// all processes. A message that cannot be replayed, or that stays locked, is not an error and is not changed.
func (s *Operator) EditDead(ctx context.Context, seq int64, m inbox.Edit) (outboxstore.Changed, error) {
	if err := validateEdit(ctx, s.ReadDead, seq, m); err != nil {
		return outboxstore.Changed{}, err
	}

	changed := outboxstore.Changed{Asked: 1}
	var consumers []string

	err := inboxtx.WriteSeparately(ctx, s.db, func(ctx context.Context, escape inboxtx.Escape) (err error) {
		if err := s.edit(ctx, seq, m, escape); err != nil {
			return err
		}

		// replay returns the consumer of each row that it has replayed. If there is none, the error rolls back the
		// edit.
		consumers, err = s.retries.Replay(ctx, []int64{seq})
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
		return changed, inboxtx.Wrap("edit", err)
	}

	changed.Changed = 1
	s.listeners.WakeEverywhere(ctx, consumers[0])
	return changed, nil
}

// validateEdit validates an edit. It does not check metadata entries that are copied unchanged from
// the dead message, because they may hold binary data that would fail the check.
func validateEdit(ctx context.Context, read func(context.Context, int64) (DeadRow, error), seq int64, e inbox.Edit) error {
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
func (s *Operator) edit(ctx context.Context, seq int64, m inbox.Edit, escape inboxtx.Escape) error {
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
	if _, err := s.records.StoreMissingDigest(ctx, seq); err != nil {
		return err
	}

	// The metadata column also holds the library's header, which must survive the edit. applyEdit applies the edit to
	// the copy in memory, and updates its header. The column's new value is encoded from that copy.
	applyEdit(r, m)
	m.Metadata = rowformat.EncodeMap(r.Queue, r.Key.MessageID, r.Message, r.Origin)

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
func (s *Operator) readDeadRecord(ctx context.Context, seq int64) (*record.Record, error) {
	var r record.Record
	var metadata string
	skip := new(any)

	// The statement returns the first listed dead row after seq - 1. That is another row, or none, if the message has
	// been delivered again since its death. Only the row number, queue, message ID and metadata are scanned.
	args := []any{anyConsumer, anyTopic, anyError, anyAge, seq - 1, oneRow, withoutPayload, anyTenant}
	_, err := s.db.Row(ctx, "list_dead", args,
		&r.Seq, &r.Queue, skip, &r.Key.MessageID, skip, skip, skip, skip, &metadata, skip, skip, skip, skip, skip, skip)
	if err != nil {
		return nil, err
	}
	if r.Seq != seq {
		return nil, errNotReplayable
	}

	r.Message, r.Origin = rowformat.Parse(r.Queue, r.Key.MessageID, []byte{}, metadata)
	return &r, nil
}

// editedRow is the saved original of an edited message.
type editedRow struct {
	DeadRow
	By string // the editor
}

// ReadEdited reads the saved original in row seq. EditDead has made two additions to such a row: a suffix on its
// consumer, which contains OriginalMark, and the editor's name as the first line of its last error. ReadEdited removes
// both, and returns the name in By. A row that lacks either is an ordinary processed message, and yields ErrNoRow.
func (s *Operator) ReadEdited(ctx context.Context, seq int64) (editedRow, error) {
	rows, err := sqlrun.AllInNewTx(ctx, s.db, "read_inbox_original", []any{seq, rowformat.OriginalMark}, scanDead, uow.ReadOnly())
	if err != nil {
		return editedRow{}, inboxtx.Wrap("read original of edited message", err)
	}
	if len(rows) == 0 {
		return editedRow{}, ErrNoRow
	}

	row := editedRow{DeadRow: rows[0]}
	var found bool
	row.Consumer, row.By, row.LastError, found = rowformat.ParseOriginal(row.Consumer, row.LastError)
	if !found {
		return row, ErrNoRow
	}

	return row, nil
}

// applyEdit applies an operator's changes to the record. Operators see binary or long metadata values as
// sanitized text. If the edit contains that text unchanged, the original bytes are kept.
func applyEdit(r *record.Record, e inbox.Edit) {
	if e.Payload != nil {
		r.Message.Payload = slices.Clone(e.Payload)
	}
	if e.Metadata != nil {
		r.Message.Metadata = rowformat.WithBytes(e.Metadata, r.Message.Metadata)
	}

	// Edited keeps a redelivery from the broker from overwriting the edit, so only a broker's message needs it. The
	// stored idempotency key was computed for the old content. It therefore no longer proves a duplicate
	// (KeyConfirmed), and a cancellation no longer covers it (KeyFromMessage).
	r.Origin.Edited = r.Origin.Broker
	r.Origin.KeyConfirmed = false
	r.Origin.KeyFromMessage = false
}
