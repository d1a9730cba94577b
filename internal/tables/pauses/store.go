// Package pauses stores and caches the list of paused consumers or outbox topics.
package pauses

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/optional"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/sqlrun"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/storage"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// Table stores the pauses of one box in the database: paused consumers for the inbox, or paused topics for the
// outbox. The caller validates the names. The table is optional, so the methods return an error that matches
// errors.ErrUnsupported if it is missing.
//
// The ends of timed pauses are in a second optional table. If only that one is unavailable, a Table behaves like
// an earlier release, for which no pause has an end.
type Table struct {
	// OnEnd, if set, runs in the transaction that deletes a pause. The pause has lasted as long as the time from
	// since to the present, on the database's clock. Set it before the first use of the Table.
	OnEnd func(ctx context.Context, name string, since time.Time) error

	withEnds    *optional.Feature // uses both tables
	withoutEnds *optional.Feature // uses only inbox_schema_pauses
	box         string
	foundEnded  chan struct{} // wakes [Table.RemoveEnded]
}

// NewTable returns the pauses of box. It does not query the database.
func NewTable(work *uow.UnitOfWork, box storage.Box) *Table {
	return &Table{
		withEnds:    optional.New(work, "pause_ends.sql"),
		withoutEnds: optional.New(work, "pause.sql"),
		box:         string(box),
		foundEnded:  make(chan struct{}, 1),
	}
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
	if !errors.Is(err, errors.ErrUnsupported) {
		return changed, err
	}

	if isTimed(p) {
		return false, fmt.Errorf("a pause with an end needs migration 10: %w", err)
	}

	return t.pauseWithoutEnds(ctx, p)
}

func (t *Table) pauseWithoutEnds(ctx context.Context, p inbox.Pause) (changed bool, err error) {
	err = t.withoutEnds.Do(ctx, func(ctx context.Context, tx optional.Tx) error {
		list, _, err := t.read(ctx)
		if err != nil {
			return err
		}

		// A role may be able to read an end, but not to delete it. The end does not apply to a pause with a new start.
		if stored, found := Find(list, p.Name); found && isTimed(stored) {
			if _, err := t.resumeWithoutEnds(ctx, p.Name); err != nil {
				return err
			}
		}

		// The statement returns a row only if the pause is new. The row's value is not needed.
		changed, err = tx.Row(ctx, "pause", []any{t.box, p.Name, p.By, p.Reason}, new(string))
		if err != nil {
			return err
		}

		expireAtCommit(ctx)
		return nil
	}, readCommitted)
	return changed, err
}

// Resume deletes a pause and reports whether one was in effect.
func (t *Table) Resume(ctx context.Context, name string) (changed bool, err error) {
	err = t.update(ctx, name, func(current *inbox.Pause, _ time.Time) *inbox.Pause {
		changed = current != nil
		return nil
	})
	if errors.Is(err, errors.ErrUnsupported) {
		changed, err = t.resumeWithoutEnds(ctx, name)
	}
	if err != nil {
		return false, err
	}

	return changed, nil
}

func (t *Table) resumeWithoutEnds(ctx context.Context, name string) (changed bool, err error) {
	err = t.withoutEnds.Do(ctx, func(ctx context.Context, tx optional.Tx) error {
		// OnEnd needs the start of the pause, which must be read before the row is deleted.
		list, err := t.readWithoutEnds(ctx)
		if err != nil {
			return err
		}

		deleted, err := tx.Exec(ctx, "resume", t.box, name)
		if err != nil {
			return err
		}
		changed = deleted > 0
		expireAtCommit(ctx)

		// The list lacks a pause that began after the read.
		p, found := Find(list, name)
		if !changed || !found {
			return nil
		}
		return t.reportEnd(ctx, name, p.Since)
	}, readCommitted)
	return changed, err
}

// reportEnd calls OnEnd, if it is set.
func (t *Table) reportEnd(ctx context.Context, name string, since time.Time) error {
	if t.OnEnd == nil {
		return nil
	}
	return t.OnEnd(ctx, name, since)
}

// CopyPause pauses name if former is paused, with the same operator, reason and end.
//
// The inbox calls it when a consumer gets a new name, so that the rename does not resume the consumer.
func (t *Table) CopyPause(ctx context.Context, former, name string) error {
	list, now, err := t.read(ctx)
	if err != nil {
		return err
	}

	p, found := Find(list, former)
	if !found || hasEnded(p, now) {
		return nil
	}

	p.Name = name
	if isTimed(p) {
		p.Until = time.Now().Add(p.Until.Sub(now)) // Pause expects this process's clock
	}

	_, err = t.Pause(ctx, p)
	if isTimed(p) && errors.Is(err, errors.ErrUnsupported) {
		// The role can read the end, but cannot write it. The rename must still not resume the consumer.
		p.Until = time.Time{}
		_, err = t.Pause(ctx, p)
	}
	return err
}

// Pauses returns the pauses that are in effect, sorted by name.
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

	return inEffect, nil
}

// read returns the stored pauses, including those that have ended. If any is timed, now is the database's time.
func (t *Table) read(ctx context.Context) (list []inbox.Pause, now time.Time, err error) {
	// Usually nothing is paused. Reading the first table alone then spares a service without migration 10 a failing
	// query for each refresh of its cache.
	plain, err := t.readWithoutEnds(ctx)
	if err != nil {
		return nil, now, err
	}
	if len(plain) == 0 {
		return nil, now, nil
	}

	list, err = optional.QuerySmallTable(ctx, t.withEnds, "pauses", []any{t.box}, func(scan sqlrun.Scan) (p inbox.Pause, err error) {
		var since, until, clock storage.Time
		err = scan(&p.Name, &p.By, &p.Reason, &since, &until, &clock)
		p.Since = since.UTC()
		p.Until = until.UTC()
		now = clock.UTC()
		return p, err
	})
	if errors.Is(err, errors.ErrUnsupported) {
		return plain, now, nil
	}

	return list, now, err
}

func (t *Table) readWithoutEnds(ctx context.Context) ([]inbox.Pause, error) {
	return optional.QuerySmallTable(ctx, t.withoutEnds, "pauses", []any{t.box}, func(scan sqlrun.Scan) (p inbox.Pause, err error) {
		var since storage.Time
		err = scan(&p.Name, &p.By, &p.Reason, &since)
		p.Since = since.UTC()
		return p, err
	})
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
