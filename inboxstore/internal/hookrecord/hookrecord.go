package hookrecord

import (
	"context"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/dedup"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/facts"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/record"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
)

// Table writes and reads the hook records.
type Table struct {
	db      *sqlrun.Runner
	records *record.Table
	dedup   *dedup.Table
	facts   *facts.Reader
}

// NewTable returns a [Table] that loads its statements from files.
func NewTable(files *sqlrun.Loader, records *record.Table, dedup *dedup.Table, facts *facts.Reader) *Table {
	db := files.Load("inbox_hookrecord.sql")
	return &Table{db: db, records: records, dedup: dedup, facts: facts}
}

// keysOf returns the keys of a message's hook records. A message that came through an intake can become dead
// under either consumer's name, so it has a record under both. intake may be nil.
func keysOf(key inbox.Key, intake *rowformat.Intake) []inbox.Key {
	keys := []inbox.Key{dedup.HookKeyOf(key)}
	if intake.HasRow() && !intake.Sibling {
		keys = append(keys, intake.HookKey())
	}
	return keys
}

// ensure inserts a hook record with the ID of hookKey, unless one exists, and reports whether it did.
func (s *Table) ensure(ctx context.Context, hookKey inbox.Key) (inserted bool, err error) {
	row, err := s.dedup.InsertOrRead(ctx, hookKey)
	if err != nil {
		return false, err
	}

	switch {
	case row.State == "": // the conflicting record has just been deleted
		return false, inbox.ErrInFlight
	case row.Key.MessageID != hookKey.MessageID: // a duplicate's record has the idempotency key, which is unique
		return s.ensure(ctx, inbox.Key{Consumer: hookKey.Consumer, MessageID: hookKey.MessageID})
	}

	return row.State == dedup.Inserted, nil
}

// Mark writes outcome to an existing hook record. A record without a committed hook remains one, whatever
// outcome.Compensated says, because only the insert of a record runs the hook.
func (s *Table) Mark(ctx context.Context, hookKey inbox.Key, outcome dedup.HookOutcome) error {
	setSkipped := !outcome.Compensated
	_, err := s.db.Exec(ctx, "mark_hook_record", hookKey.Consumer, hookKey.MessageID, outcome.Succeeded, setSkipped)
	return err
}
