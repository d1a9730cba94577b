package inboxstore

import (
	"context"
	"errors"
	"fmt"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/ascii"
	"github.com/watermill-inbox/watermill-inbox/internal/edited"
	"github.com/watermill-inbox/watermill-inbox/internal/rowformat"
)

// Edit is what changes of a message.
type Edit = inbox.Edit

// EditDead replays one dead message with another payload, or other metadata, as [Store.ReplayDead] does otherwise: under the same id. The message
// as it was is kept beside it for 30 days, with who has changed it: [Store.Find] tells its number, and [Store.ReadEdited] reads it. Where the
// message is not replayed, nothing is changed.
func (s *Store) EditDead(ctx context.Context, seq int64, m Edit) (Changed, error) {
	changed := Changed{Asked: 1}
	if err := errors.Join(m.Validate(), s.Validate()); err != nil {
		return Changed{}, err
	}
	if !s.has("edit") {
		return Changed{}, fmt.Errorf("inboxstore: dialect %s has no file edit.sql, so it cannot change a message: %w", s.work.Dialect().Name, errors.ErrUnsupported)
	}
	var consumers []string
	err := ascii.Retry(func(text func(string) string) error {
		return s.own(ctx, func(ctx context.Context) (err error) {
			if err := s.edit(ctx, seq, m, text); err != nil {
				return err
			}
			if consumers, err = s.replay(ctx, fmt.Sprintf("[%d]", seq)); err == nil && len(consumers) == 0 {
				err = errStays
			}
			return err
		})
	})
	switch {
	case errors.Is(err, errStays), s.work.Class(err) == dialect.LockTimeout:
		return changed, nil
	case err != nil:
		return changed, fmt.Errorf("inboxstore: edit: %w", err)
	}
	changed.Changed = 1
	s.wakeStored(consumers[0])
	return changed, nil
}

// errStays rolls a change back whose message does not go again.
var errStays = errors.New("the message is not dead any more, or another one has its identity")

// edit changes a dead message in the transaction of ctx, and keeps it as it was.
func (s *Store) edit(ctx context.Context, seq int64, m Edit, text func(string) string) error {
	switch dead, err := s.exec(ctx, "hold_dead", seq); {
	case err != nil:
		return err
	case dead == 0:
		return errStays
	}
	return edited.Statements{Keep: "keep_as_was", Edit: "edit", Exec: func(statement string, args ...any) (int64, error) {
		return s.exec(ctx, statement, args...)
	}}.Apply(seq, m, text)
}

// EditedRow is a dead message as it was before it was changed and went again.
type EditedRow struct {
	// DeadRow is the message. Its DiedAt is when it was changed.
	DeadRow
	// By is who has changed it.
	By string
}

// ReadEdited gives a message as it was before [Store.EditDead], by the number of its copy, or [ErrNoRow].
func (s *Store) ReadEdited(ctx context.Context, seq int64) (EditedRow, error) {
	var row EditedRow
	if !s.has("read_as_was") {
		return row, errors.Join(s.Validate(), ErrNoRow)
	}
	found := false
	err := s.read(ctx, func(ctx context.Context) error {
		return s.each(ctx, "read_as_was", []any{seq, rowformat.OriginalMark}, func(scan func(...any) error) (err error) {
			row.DeadRow, err = scanDead(scan)
			row.Consumer, row.By, row.LastError, found = rowformat.ParseOriginal(row.Consumer, row.LastError)
			return err
		})
	})
	switch {
	case err != nil:
		return row, fmt.Errorf("inboxstore: read edited: %w", err)
	case !found:
		return row, ErrNoRow
	}
	return row, nil
}
