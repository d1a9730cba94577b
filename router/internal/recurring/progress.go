package recurring

import (
	"context"
	"database/sql"
	"errors"
	"slices"
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// Store holds the progress of schedules: the time up to which their ticks have been sent or skipped.
// Each service has a separate progress, whose name is "service/schedule", or "schedule" without a
// service name.
type Store interface {
	// progress returns the store's clock and a progress, which is zero if it has not been started.
	progress(ctx context.Context, name string) (now, done time.Time, err error)
	// initProgress sets a progress, unless it has been started.
	initProgress(ctx context.Context, name string, done time.Time) error
	// advance records that the ticks from first to last are done. It sets the progress of all names to last, and calls
	// fn in the same transaction. It does nothing and returns false if any progress is already at or after first. Of
	// several replicas that find the same ticks due, only one therefore calls fn, which appends them to the outbox.
	advance(ctx context.Context, names []string, first, last time.Time, fn func(context.Context) error) (bool, error)
	// definitions returns how each service defines a schedule.
	definitions(ctx context.Context, schedule string) ([]definition, error)
	// saveDefinition stores or replaces a definition.
	saveDefinition(ctx context.Context, schedule string, d definition) error
}

// InTables returns the store in the tables outbox_messages_schedules and outbox_messages_recurring.
func InTables(work *uow.UnitOfWork) Store {
	return tableStore{db: sqlrun.New(work, "recurring.sql", "recurring_definitions.sql")}
}

// tableStore is the [Store] in a SQL database.
type tableStore struct{ db *sqlrun.Runner }

// progress reads one row with the database's time and done_until. The latter is NULL, which becomes the zero time,
// if the schedule has no row.
func (t tableStore) progress(ctx context.Context, name string) (now, done time.Time, err error) {
	_, err = sqlrun.QuerySmallTable(ctx, t.db, "read_progress", []any{name}, func(scan sqlrun.Scan) (struct{}, error) {
		var clock, until storage.Time
		err := scan(&clock, &until)
		now = clock.UTC()
		done = until.UTC()
		return struct{}{}, err
	})
	return now, done, err
}

// initProgress inserts the progress row, unless it exists. The statement returns a row if it has inserted one, so it
// runs as a query.
func (t tableStore) initProgress(ctx context.Context, name string, done time.Time) error {
	return t.db.Do(ctx, func(ctx context.Context) error {
		_, err := t.db.Row(ctx, "insert_progress", []any{name, done.UnixMicro()}, new(string)) // the result is unused
		return err
	}, uow.At(sql.LevelReadCommitted))
}

// errOvertaken rolls back the transaction of advance, which may already have changed other names.
var errOvertaken = errors.New("another replica has advanced the schedule")

// advance relies on its statement, which sets done_until to last only if it is before first. A concurrent replica
// waits for the row's lock. At Read Committed, it then sees the new done_until, and changes nothing.
func (t tableStore) advance(
	ctx context.Context, names []string, first, last time.Time, fn func(context.Context) error,
) (bool, error) {
	err := t.db.Do(ctx, func(ctx context.Context) error {
		// All replicas lock the rows in the same order, which prevents deadlocks.
		for _, name := range slices.Sorted(slices.Values(names)) {
			changed, err := t.db.Exec(ctx, "advance_progress", name, first.UnixMicro(), last.UnixMicro())
			if err != nil {
				return err
			}
			if changed == 0 {
				return errOvertaken
			}
		}

		return fn(ctx)
	}, uow.At(sql.LevelReadCommitted))
	if errors.Is(err, errOvertaken) {
		return false, nil
	}
	if err != nil {
		return false, err
	}

	return true, nil
}

// definitions returns one row for each service that has run the schedule.
func (t tableStore) definitions(ctx context.Context, schedule string) ([]definition, error) {
	return sqlrun.QuerySmallTable(ctx, t.db, "list_definitions", []any{schedule}, scanDefinition)
}

// scanDefinition reads a row of the statement definitions, in dialect/*/recurring_definitions.sql.
func scanDefinition(scan sqlrun.Scan) (d definition, err error) {
	var since storage.Time
	err = scan(&d.progressName, &d.cron, &d.zoneDigest, &d.topicDigest, &d.payloadDigest, &since, &d.metadataDigest, &d.newService, &d.program)
	d.changedAt = since.UTC()
	return d, err
}

// saveDefinition inserts or replaces the row of the schedule and d.progressName in outbox_messages_recurring.
func (t tableStore) saveDefinition(ctx context.Context, schedule string, d definition) error {
	var since any // NULL if the expression has never changed
	if !d.changedAt.IsZero() {
		since = d.changedAt.UnixMicro()
	}

	return t.db.Do(ctx, func(ctx context.Context) error {
		_, err := t.db.Exec(ctx, "write_definition", schedule, d.progressName, d.cron, d.zoneDigest, d.topicDigest, d.payloadDigest, since,
			d.metadataDigest, d.newService, d.program)
		return err
	}, uow.At(sql.LevelReadCommitted))
}
