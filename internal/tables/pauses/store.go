// Package pauses stores and caches the list of paused consumers or outbox topics.
package pauses

import (
	"context"
	"slices"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/optional"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/sqlrun"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/storage"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// Table stores the pauses of one box in the database: paused consumers for the inbox, or paused topics for the
// outbox. The caller validates the names. The table is optional, so the methods return an error that matches
// errors.ErrUnsupported if it is missing.
type Table struct {
	feature *optional.Feature
	box     string
}

// NewTable returns the pauses of box. It does not query the database.
func NewTable(work *uow.UnitOfWork, box optional.Box) *Table {
	return &Table{feature: optional.New(work, "pause.sql"), box: string(box)}
}

// Pause stores p and reports whether it is new. An existing pause is left unchanged.
func (t *Table) Pause(ctx context.Context, p inbox.Pause) (changed bool, err error) {
	p = cleanPause(p)

	// If the database's encoding cannot represent the operator's name or the reason, the write is repeated with both
	// escaped. The paused name is never escaped, because it must match its consumer or topic.
	err = storage.RetryEscaped(func(escape func(string) string) error {
		return t.feature.Do(ctx, func(ctx context.Context, tx optional.Tx) (err error) {
			// The statement returns a row only if the pause is new. The row's value is not needed.
			args := []any{t.box, p.Name, escape(p.By), escape(p.Reason)}
			changed, err = tx.Row(ctx, "pause", args, new(string))
			if err != nil {
				return err
			}

			expireAtCommit(ctx)
			return nil
		})
	})
	if err != nil {
		return false, err
	}

	return changed, nil
}

// Resume deletes a pause and reports whether there was one.
func (t *Table) Resume(ctx context.Context, name string) (changed bool, err error) {
	err = t.feature.Do(ctx, func(ctx context.Context, tx optional.Tx) error {
		deleted, err := tx.Exec(ctx, "resume", t.box, name)
		if err != nil {
			return err
		}

		changed = deleted > 0
		expireAtCommit(ctx)
		return nil
	})
	if err != nil {
		return false, err
	}

	return changed, nil
}

// CopyPause pauses name if former is paused, with the same operator and reason.
//
// The inbox calls it when a consumer gets a new name, so that the rename does not resume the consumer.
func (t *Table) CopyPause(ctx context.Context, former, name string) error {
	list, err := t.Pauses(ctx)
	if err != nil {
		return err
	}

	i := slices.IndexFunc(list, func(p inbox.Pause) bool { return p.Name == former })
	if i < 0 {
		return nil
	}

	_, err = t.Pause(ctx, inbox.Pause{Name: name, By: list[i].By, Reason: list[i].Reason})
	return err
}

// Pauses returns the pauses, sorted by name.
func (t *Table) Pauses(ctx context.Context) ([]inbox.Pause, error) {
	return optional.QuerySmallTable(ctx, t.feature, "pauses", []any{t.box}, func(scan sqlrun.Scan) (p inbox.Pause, err error) {
		var since storage.Time
		err = scan(&p.Name, &p.By, &p.Reason, &since)
		p.Since = since.UTC()
		return p, err
	})
}

// cleanPause makes the operator's name and the reason valid text that fits their columns. The limit leaves room for the
// ellipsis that Clean appends to a shortened text.
func cleanPause(p inbox.Pause) inbox.Pause {
	const limit = inbox.MaxID - len("…")
	p.By = inbox.Clean(p.By, limit)
	p.Reason = inbox.Clean(p.Reason, limit)
	return p
}

// expireAtCommit expires this process's caches when the transaction of ctx commits, so that the process applies a
// pause or resume immediately. AfterCommit fails for a transaction that the application commits itself. That error
// is ignored, because the caches then expire by age, as they do in other processes.
func expireAtCommit(ctx context.Context) { _ = uow.AfterCommit(ctx, expireCaches) }
