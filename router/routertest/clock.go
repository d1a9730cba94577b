package routertest

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
)

// clock is the harness's clock. It stands still between calls of advanceTo.
//
// The stores compare due times with the database's clock, which a test cannot change. So clock
// remembers when each unfinished row is due in the harness's time, and rewrites the row's due_at column
// whenever the two clocks disagree on whether the row is due. All times are in microseconds.
type clock struct {
	tables        tables
	now           int64                // the time on this clock, which is 0 at New
	databaseStart int64                // the database's time at New
	lastSync      int64                // the database's time at the last sync
	rows          map[rowID]trackedRow // the unfinished rows at the last sync
	rowChanges    int                  // increases when a sync finds any change; schedule.go reads that as progress
	backoffs      sync.Map             // retryID to time.Duration: the delays of the retries since the last sync
	refills       sync.Map             // queue name to int64: when a throttle's rate allows the next start, on this clock
}

// retryID identifies a message whose retry the router has stored; see [step.Scheduled].
type retryID struct{ consumer, messageID string }

// trackedRow is an unfinished row.
type trackedRow struct {
	row
	due int64 // on the harness's clock
}

// dueMargin is how far the due_at of a waiting row stays ahead of the database's clock. It must exceed
// the time between a sync and the next claim.
const dueMargin = time.Minute

// newClock returns a clock at time 0. It fails if the tables have unfinished rows.
func newClock(ctx context.Context, t tables) (*clock, error) {
	now, rows, err := t.readUnfinished(ctx)
	if err != nil {
		return nil, err
	}
	if len(rows) > 0 { // the harness would consume them
		return nil, fmt.Errorf("%s is unfinished, and belongs to another test or process; clear the tables before New, or give the test its own database, schema or table names", rows[0])
	}

	return &clock{tables: t, databaseStart: now, lastSync: now}, nil
}

// after returns the time on this clock at which d has passed. It rounds up to a microsecond, so that the result is
// never too early.
func (c *clock) after(d time.Duration) int64 {
	if d%time.Microsecond > 0 {
		return c.now + d.Microseconds() + 1
	}
	return c.now + d.Microseconds()
}

// nextDueTime returns the next time at which a row becomes due or a throttle's rate allows another start, or end if
// that is earlier.
func (c *clock) nextDueTime(end int64) int64 {
	for _, tracked := range c.rows {
		if tracked.due > c.now {
			end = min(end, tracked.due)
		}
	}

	for _, at := range c.refills.Range {
		if at.(int64) > c.now {
			end = min(end, at.(int64))
		}
	}

	return end
}

// advanceTo moves the clock forward. It also makes the failures in inbox_failures older by the time that has passed,
// because the inbox measures their age on the database's clock; see [tables.ageFailures].
func (c *clock) advanceTo(ctx context.Context, now int64) error {
	passed := now - c.now
	c.now = now
	return c.tables.ageFailures(ctx, c.databaseStart, passed)
}

// dueRows returns the unclaimed rows that are due, oldest first.
func (c *clock) dueRows() []trackedRow {
	due := slices.Collect(maps.Values(c.rows))
	due = slices.DeleteFunc(due, func(tracked trackedRow) bool { return !c.isDue(tracked) })

	slices.SortFunc(due, func(a, b trackedRow) int {
		return cmp.Or(cmp.Compare(a.due, b.due), cmp.Compare(a.table(), b.table()), cmp.Compare(a.seq, b.seq))
	})
	return due
}

// isDue reports whether the row of tracked is unclaimed and due. It uses the row's state at the last sync, because
// tracked can be older.
func (c *clock) isDue(tracked trackedRow) bool {
	current, unfinished := c.rows[tracked.rowID]
	return unfinished && !current.leased && current.due <= c.now
}

// sync reads the unfinished rows, and makes exactly those claimable that are due on this clock, by rewriting their
// due_at in the database. It replaces c.rows, and increases c.rowChanges if the application or the library has changed
// a row since the last sync. It also clears c.backoffs, whose delays it has applied.
func (c *clock) sync(ctx context.Context) error {
	databaseNow, rows, err := c.tables.readUnfinished(ctx)
	if err != nil {
		return err
	}

	// The loop below sees only unfinished rows, so a finished row shows only in the count.
	if len(rows) != len(c.rows) {
		c.rowChanges++
	}

	current := make(map[rowID]trackedRow, len(rows))
	var moved []row
	for _, r := range rows {
		tracked, known := c.rows[r.rowID]
		if tracked.row != r {
			c.rowChanges++
		}

		// A due_at that this clock has not seen was written by the application or the library.
		if !known || tracked.dueAt != r.dueAt {
			tracked.due = c.toHarnessTime(r, databaseNow)
		}
		tracked.row = r

		// Make the database agree with this clock. A due row gets the database's current time. A waiting row must stay
		// at least dueMargin ahead, and gets twice that, so that not every sync has to rewrite it. A leased row
		// belongs to a running step, and is left alone.
		isDue := tracked.due <= c.now
		switch {
		case r.leased:
		case isDue && r.dueAt > databaseNow:
			tracked.dueAt = databaseNow
		case !isDue && r.dueAt < databaseNow+dueMargin.Microseconds():
			tracked.dueAt = databaseNow + 2*dueMargin.Microseconds()
		}

		current[r.rowID] = tracked

		// r is the row as it was read, so a difference means that the switch has changed its due_at.
		if tracked.row != r {
			moved = append(moved, tracked.row)
		}
	}

	if err := c.tables.setDue(ctx, moved); err != nil {
		return err
	}

	c.rows = current
	c.lastSync = databaseNow
	c.backoffs.Clear()
	return nil
}

// toHarnessTime converts a due_at that was written since the last sync to this clock.
func (c *clock) toHarnessTime(r row, databaseNow int64) int64 {
	// For a retry, the router has reported the exact delay through [step.Scheduled].
	id := retryID{consumer: rowformat.Consumer(r.queue), messageID: r.messageID}
	if backoff, ok := c.backoffs.Load(id); ok {
		return c.after(backoff.(time.Duration))
	}

	const (
		millisecond = 1e3
		second      = 1e6
	)

	// For any other row, the delay must be estimated. The application computed due_at as the current time plus a
	// delay, at some moment between the last sync and now. Those two moments give the least and the most that the
	// delay can be. SQLite's clock is up to a millisecond behind, which widens the range.
	least := r.dueAt - databaseNow - millisecond
	most := r.dueAt - c.lastSync + millisecond
	if least <= 0 { // the row may have had no delay, so it is due now
		return c.now
	}

	// Prefer a whole second, if it is within the range and least is at most 10% below it. Two messages with the
	// same delay, such as an hour, then become due together however slowly the test runs.
	roundedUp := (least + second - 1) / second * second
	nearby := roundedUp-least <= roundedUp/10
	if roundedUp <= most && nearby {
		return c.now + roundedUp
	}

	return c.now + least
}
