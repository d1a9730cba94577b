package recurring

import (
	"context"
	"database/sql"
	"errors"
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/optional"
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// Progress stores the time up to which the ticks of one schedule have been sent or skipped.
type Progress interface {
	// Read returns the store's clock and the progress. The progress of a new schedule starts now.
	Read(ctx context.Context) (now, done time.Time, err error)
	// Advance sets the progress to last and calls fn, in one transaction, if the progress is before
	// first. It reports whether it did so.
	Advance(ctx context.Context, first, last time.Time, fn func(context.Context) error) (bool, error)
}

// InTable returns the progress that is stored under name in the table outbox_messages_schedules. If
// there is no such row, the progress continues from the row named former, if that exists.
func InTable(work *uow.UnitOfWork, name, former string) Progress {
	return &table{optional.New(work, "recurring.sql"), name, former}
}

type table struct {
	feature      *optional.Feature
	name, former string
}

func (t *table) Read(ctx context.Context) (now, done time.Time, err error) {
	if now, done, err = t.read(ctx, t.name); err != nil || !done.IsZero() {
		return now, done, err
	}
	start := now.Truncate(time.Second)
	if t.former != "" {
		if _, done, err = t.read(ctx, t.former); err != nil {
			return now, done, err
		} else if !done.IsZero() {
			start = done
		}
	}
	err = t.feature.Do(ctx, func(ctx context.Context, tx optional.Tx) error {
		_, err := tx.Row(ctx, "start", []any{t.name, start.UnixMicro()}, new(string))
		return err
	}, uow.At(sql.LevelReadCommitted))
	if err != nil {
		return now, done, err
	}
	if now, done, err = t.read(ctx, t.name); err == nil && done.IsZero() { // another replica may have been first
		err = errors.New("the schedule's row in outbox_messages_schedules has no valid done_until; delete the row")
	}
	return now, done, err
}

// read returns a zero done if the schedule has no row.
func (t *table) read(ctx context.Context, name string) (now, done time.Time, err error) {
	_, err = optional.Query(ctx, t.feature, "progress", []any{name}, func(rows uow.Rows) (struct{}, error) {
		var clock, until storage.Time
		err := rows.Scan(&clock, &until)
		now, done = clock.UTC(), until.UTC()
		return struct{}{}, err
	})
	return now, done, err
}

func (t *table) Advance(ctx context.Context, first, last time.Time, fn func(context.Context) error) (advanced bool, err error) {
	err = t.feature.Do(ctx, func(ctx context.Context, tx optional.Tx) error {
		changed, err := tx.Exec(ctx, "advance", t.name, first.UnixMicro(), last.UnixMicro())
		if advanced = changed > 0; err != nil || !advanced {
			return err
		}
		return fn(ctx)
	}, uow.At(sql.LevelReadCommitted))
	return advanced && err == nil, err
}
