package pauses

import (
	"context"
	"database/sql"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// readCommitted lets a change continue after it has waited for a lock, where a stricter level would abort it.
var readCommitted = uow.At(sql.LevelReadCommitted)

// placeholderStart is the paused_at of a row that was inserted only to be locked. Such a row is never committed.
var placeholderStart = time.UnixMicro(-1)

// update replaces the pause of name with the result of decide, and blocks concurrent changes meanwhile. decide receives
// the database's time, and runs again if the transaction is retried.
func (t *Table) update(ctx context.Context, name string, decide decision) error {
	return t.db.Do(ctx, func(ctx context.Context) error {
		stored, now, err := t.lock(ctx, name)
		if err != nil {
			return err
		}

		next, endedSince := decide.apply(stored, now)
		if err := t.save(ctx, name, next); err != nil {
			return err
		}
		expireAtCommit(ctx)

		if endedSince.IsZero() || t.OnEnd == nil {
			return nil
		}
		return t.OnEnd(ctx, name, endedSince)
	}, readCommitted)
}

// lock locks the row of name, and returns its stored pause or nil, and the database's time. It inserts a placeholder
// for a missing row, so the transaction must also call save.
func (t *Table) lock(ctx context.Context, name string) (stored *inbox.Pause, now time.Time, err error) {
	p := inbox.Pause{Name: name}
	var since, until, clock storage.Time
	if _, err := t.db.Row(ctx, "lock_pause", []any{t.box, name}, &p.By, &p.Reason, &since, &until, &clock); err != nil {
		return nil, now, err
	}
	p.Since = since.UTC()
	p.Until = until.UTC()

	if p.Since.Equal(placeholderStart) {
		return nil, clock.UTC(), nil
	}
	return &p, clock.UTC(), nil
}

// save writes p to the locked row of name. It deletes the row if p is nil.
func (t *Table) save(ctx context.Context, name string, p *inbox.Pause) error {
	if p == nil {
		_, err := t.db.Exec(ctx, "delete_pause", t.box, name)
		return err
	}

	var endMicros int64
	if isTimed(*p) {
		endMicros = p.Until.UnixMicro()
	}

	_, err := t.db.Exec(ctx, "write_pause", t.box, name, p.Since.UnixMicro(), p.By, p.Reason, endMicros)
	return err
}
