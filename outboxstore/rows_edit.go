package outboxstore

import (
	"context"
	"database/sql"
	"errors"
	"fmt"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// Edit describes a change to a dead message. See [Store.Edit].
type Edit = inbox.Edit

// Edit replaces the payload or metadata of a dead row, and requeues the row as [Store.Requeue]
// does. The message ID does not change. A row that is not dead is skipped and not counted as
// changed.
//
// The original version and the editor's name are retained for at least 30 days, in an [Edited] row.
// Use [Store.Find] to get that row's sequence number and [Store.Read] to read it.
func (s *Store) Edit(ctx context.Context, seq int64, m Edit) (Changed, error) {
	if err := s.Validate(); err != nil {
		return Changed{}, err
	}
	changed := Changed{Asked: 1}
	if err := errors.Join(m.Validate(), s.limits.checkEdit(m)); err != nil {
		return Changed{}, err
	}
	if s.sql["edit_staged"] == "" {
		return Changed{}, fmt.Errorf("outboxstore: Edit requires the file edit.sql, which dialect %s does not have: %w", s.work.Dialect().Name, errors.ErrUnsupported)
	}
	err := storage.RetryEscaped(func(text func(string) string) error {
		return s.own(ctx, func(ctx context.Context) error {
			changed.Changed = 0
			if dead, err := s.exec(ctx, "hold_dead_staged", seq); err != nil || dead == 0 {
				return err
			}
			err := storage.EditStatements{Keep: "keep_as_was_staged", Edit: "edit_staged", Exec: func(statement string, args ...any) (int64, error) {
				return s.exec(ctx, statement, args...)
			}}.Apply(seq, m, text)
			if err != nil {
				return err
			}
			return s.rows(ctx, "requeue", []any{fmt.Sprintf("[%d]", seq)}, func(scan scanFunc) error {
				changed.Changed++
				var fresh int64
				return scan(&fresh)
			})
		}, uow.At(sql.LevelReadCommitted))
	})
	if err != nil {
		return Changed{Asked: 1}, fmt.Errorf("outboxstore: edit: %w", s.explainNumber(err))
	}
	if changed.Changed > 0 {
		s.wakeEverywhere(ctx)
	}
	return changed, nil
}

// exec runs the named statement in the transaction of ctx and returns the number of affected rows.
func (s *Store) exec(ctx context.Context, name string, args ...any) (int64, error) {
	conn, err := s.work.StoreConn(ctx)
	if err != nil {
		return 0, err
	}
	return conn.Exec(ctx, s.sql[name], args...)
}
