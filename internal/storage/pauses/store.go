// Package pauses stores and caches the list of paused consumers or outbox topics.
package pauses

import (
	"context"
	"database/sql"
	"slices"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/schema"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// Table stores the pauses of one box in the database: paused consumers for the inbox, or paused topics for the
// outbox. The caller validates the names.
type Table struct {
	// OnEnd, if set, runs in the transaction that deletes a pause. The pause has lasted as long as the time from
	// since to the present, on the database's clock. Set it before the first use of the Table.
	OnEnd func(ctx context.Context, name string, since time.Time) error

	db         *sqlrun.Runner
	box        string
	foundEnded chan struct{} // wakes [Table.RemoveEnded]
}

// NewTable returns the pauses of box. It does not query the database.
func NewTable(work *uow.UnitOfWork, box storage.Box) *Table {
	return &Table{db: sqlrun.New(work, "pause.sql"), box: string(box), foundEnded: make(chan struct{}, 1)}
}

// Pause stores p, unless it has ended or the name has a pause that lasts as long. It reports whether it has stored p.
// p.Until is a time on this process's clock.
func (t *Table) Pause(ctx context.Context, p inbox.Pause) (changed bool, err error) {
	p = cleanPause(p)

	// If the database's encoding cannot represent the operator's name or the reason, the write is repeated with both
	// escaped. The paused name is never escaped, because it must match its consumer or topic.
	err = storage.RetryEscaped(func(escape func(string) string) (err error) {
		escaped := p
		escaped.By = escape(p.By)
		escaped.Reason = escape(p.Reason)

		changed, err = t.pause(ctx, escaped)
		return err
	})
	if err != nil {
		return false, err
	}

	return changed, nil
}

func (t *Table) pause(ctx context.Context, p inbox.Pause) (changed bool, err error) {
	err = t.update(ctx, p.Name, func(current *inbox.Pause, now time.Time) (next *inbox.Pause) {
		// The two clocks can differ, so only the remaining time carries over to the database's clock.
		requested := p
		if isTimed(p) {
			requested.Until = now.Add(time.Until(p.Until))
		}

		next, changed = combine(current, requested, now)
		return next
	})
	return changed, err
}

// Resume deletes a pause and reports whether one was in effect.
func (t *Table) Resume(ctx context.Context, name string) (changed bool, err error) {
	err = t.update(ctx, name, func(current *inbox.Pause, _ time.Time) *inbox.Pause {
		changed = current != nil
		return nil
	})
	if err != nil {
		return false, err
	}

	return changed, nil
}

// Pauses returns the pauses that are in effect, sorted by name. It returns a [schema.VersionError] if the tables have
// another version, so a process that obeys pauses also notices a migration.
func (t *Table) Pauses(ctx context.Context) ([]inbox.Pause, error) {
	list, now, err := t.read(ctx)
	if err != nil {
		return nil, err
	}

	inEffect := slices.DeleteFunc(list, func(p inbox.Pause) bool { return hasEnded(p, now) })
	if len(inEffect) < len(list) {
		select {
		case t.foundEnded <- struct{}{}:
		default:
		}
	}

	if len(inEffect) == 0 {
		return nil, nil
	}
	return inEffect, nil
}

// read returns the stored pauses, including those that have ended, and the database's time.
func (t *Table) read(ctx context.Context) (list []inbox.Pause, now time.Time, err error) {
	var version *int
	list, err = sqlrun.QuerySmallTable(ctx, t.db, "list_pauses", []any{t.box}, func(scan sqlrun.Scan) (inbox.Pause, error) {
		var name, by, reason sql.NullString
		var clock, since, until storage.Time
		err := scan(&version, &clock, &name, &by, &reason, &since, &until)
		now = clock.UTC()
		return inbox.Pause{Name: name.String, By: by.String, Reason: reason.String, Since: since.UTC(), Until: until.UTC()}, err
	})
	if err != nil {
		return nil, now, schema.BlameVersion(ctx, t.db.Work(), err)
	}

	// Only a startup requires the version's row. A test suite may empty every table under its running processes.
	if version != nil {
		if err := schema.RequireVersion(*version); err != nil {
			return nil, now, err
		}
	}

	// Without any pause, the statement returns one row that has only the version and the time.
	return slices.DeleteFunc(list, func(p inbox.Pause) bool { return p.Name == "" }), now, nil
}

// Find returns the pause in list that has exactly this name.
func Find(list []inbox.Pause, name string) (p inbox.Pause, found bool) {
	i := slices.IndexFunc(list, func(p inbox.Pause) bool { return p.Name == name })
	if i < 0 {
		return p, false
	}
	return list[i], true
}

// expireAtCommit expires this process's caches when the transaction of ctx commits, so that the process applies a
// pause or resume immediately. AfterCommit fails for a transaction that the application commits itself. That error
// is ignored, because the caches then expire by age, as they do in other processes.
func expireAtCommit(ctx context.Context) { _ = uow.AfterCommit(ctx, expireCaches) }
