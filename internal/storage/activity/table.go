package activity

import (
	"context"
	"database/sql"
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// This file stores the numbers of processed, failed and dead messages that the console's overview shows. A "name"
// is a consumer, or is empty for the outbox. Each name has a row per minute and a row per hour, to which all
// processes add their counts.

const countsFile = "activity.sql"

// CountsTable stores the counts of all processes.
type CountsTable struct{ db *sqlrun.Runner }

// NewCountsTable returns the table in the database of work. It does not query the database.
func NewCountsTable(work *uow.UnitOfWork) *CountsTable {
	return &CountsTable{db: sqlrun.New(work, countsFile)}
}

// add adds the counts of each name to the rows of the minute and the hour in which they were taken.
//
// It sends the age of the counts instead of a time, so that only the database's clock selects the rows.
func (t *CountsTable) add(ctx context.Context, snapshots map[string]countsSnapshot) error {
	type entry struct {
		Box       storage.Box `json:"box"`
		Name      string      `json:"name"`
		Processed int64       `json:"processed"`
		Failed    int64       `json:"failed"`
		Dead      int64       `json:"dead"`
		Age       int64       `json:"age"` // microseconds since the counts were taken
	}

	entries := make([]entry, 0, len(snapshots))
	for name, s := range snapshots {
		entries = append(entries, entry{
			Box:       boxOf(name),
			Name:      name,
			Processed: s.counts[Processed],
			Failed:    s.counts[Failed],
			Dead:      s.counts[Dead],
			Age:       time.Since(s.at).Microseconds(),
		})
	}

	// All replicas update the same rows. Under Read Committed they wait for each other, whereas a stricter isolation
	// level would abort all but one of them.
	return t.db.Do(ctx, func(ctx context.Context) error {
		_, err := t.db.Exec(ctx, "add_counts", sqlrun.JSON(entries))
		return err
	}, uow.At(sql.LevelReadCommitted))
}

// Range is a number of consecutive periods, the last of which is still in progress.
type Range struct {
	Minutes int // the length of a period
	Periods int
}

// The ranges that [CountsTable.Read] supports.
var (
	Hour = Range{Minutes: 1, Periods: 60}
	Day  = Range{Minutes: 60, Periods: 24}
)

// Series is the activity of one consumer, or of the outbox. LastActive is the time of the latest
// counted event, to within 10 s.
type Series struct {
	Periods    []Counts  // oldest first; nil if there was no activity in the range
	LastActive time.Time // can be before the range
}

// Read returns the series of every name that has ever been active in box. The name of the outbox is
// empty.
func (t *CountsTable) Read(ctx context.Context, box storage.Box, r Range) (map[string]Series, error) {
	// The statement returns two kinds of rows: the counts of one period, and for each name one row with
	// only the time of its last activity.
	type row struct {
		name   string
		ago    int // the number of periods before the current one
		counts Counts
		active storage.Time // NULL in a row with counts
	}

	scanRow := func(scan sqlrun.Scan) (x row, err error) {
		err = scan(&x.name, &x.ago, &x.counts[Processed], &x.counts[Failed], &x.counts[Dead], &x.active)
		return x, err
	}

	rows, err := sqlrun.Query(ctx, t.db, "read_counts", []any{string(box), r.Minutes, r.Periods}, scanRow)
	if err != nil {
		return nil, err
	}

	all := map[string]Series{}
	for _, x := range rows {
		s := all[x.name]

		// Only the row with the last activity has a time. Any other row holds counts, which are ignored if their period
		// precedes the range.
		if at := x.active.UTC(); !at.IsZero() {
			s.LastActive = at
		} else if x.ago < r.Periods {
			if s.Periods == nil {
				s.Periods = make([]Counts, r.Periods)
			}

			// ago is negative if the database's clock has been set back since the write. Such counts are added to the
			// current period.
			i := r.Periods - 1 - max(x.ago, 0)
			s.Periods[i] = s.Periods[i].Plus(x.counts)
		}

		all[x.name] = s
	}

	return all, nil
}
