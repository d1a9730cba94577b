package console

import (
	"context"
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/activity"
)

// Activity is the number of processed, failed and dead messages per minute or hour, which services record in a
// table, inbox_schema_activity. This file reads and caches it for the totals and bar charts of the
// overview.

// activityRange is a time range that the overview offers.
type activityRange struct {
	Param, Label, Period string
	span                 activity.Range
}

// activityRanges lists the ranges, the default first.
var activityRanges = []activityRange{
	{Param: "1h", Label: "Last hour", Period: "minute", span: activity.Hour},
	{Param: "24h", Label: "Last 24 hours", Period: "hour", span: activity.Day},
}

// activityRow is the activity of one consumer or of the outbox, prepared for display.
type activityRow struct {
	Processed, Failed, Dead int64
	LastActive              time.Time
	Bars                    barChart
	unclampedLastActive     time.Time // LastActive on the database's clock, for the comparison with heartbeats
}

// newActivityRow sums the counts of all periods of s, and builds their bar chart. The row's LastActive is never in the
// future.
func newActivityRow(s activity.Series) activityRow {
	var total activity.Counts
	for _, counts := range s.Periods {
		total = total.Plus(counts)
	}

	row := activityRow{
		Processed:           total[activity.Processed],
		Failed:              total[activity.Failed],
		Dead:                total[activity.Dead],
		LastActive:          s.LastActive,
		Bars:                barChartOf(s.Periods),
		unclampedLastActive: s.LastActive,
	}

	// If the database's clock is ahead, the page would show the last activity as a future time.
	if now := time.Now(); row.LastActive.After(now) {
		row.LastActive = now
	}

	return row
}

// activityView holds the activity of all rows of the overview. The counts cover the last hour or 24
// hours, summed over all replicas.
type activityView struct {
	Range  activityRange
	Ranges []activityRange
	Unread bool // the query failed or timed out.

	byName map[string]activityRow // the rows of both boxes, under the names that activity.CountsTable.Read returns
	readAt time.Time              // when the view was read, for the cache
}

// activityCache holds the last result for each range.
type activityCache struct {
	semaphore chan struct{}                  // guards the other fields
	tables    map[*box]*activity.CountsTable // each box's reader, created on first use
	views     map[activityRange]activityView
}

func newActivityCache() *activityCache {
	return &activityCache{
		semaphore: make(chan struct{}, 1),
		tables:    map[*box]*activity.CountsTable{},
		views:     map[activityRange]activityView{},
	}
}

// readView returns the activity of the inbox and the outbox of owner in the range r. If the cached view has expired, it
// queries the database and caches the result. The caller fills in Range, Ranges and Unread.
//
// The semaphore is a channel instead of a mutex, so that a request can time out while it waits for another
// request's query.
func (c *activityCache) readView(ctx context.Context, r activityRange, owner *console) (activityView, error) {
	select {
	case c.semaphore <- struct{}{}:
		defer func() { <-c.semaphore }()
	case <-ctx.Done():
		return activityView{}, ctx.Err()
	}

	// A range that was never read has the zero time, and so counts as expired.
	if cached := c.views[r]; time.Since(cached.readAt) < owner.intervals.detailsTTL {
		return cached, nil
	}

	v := activityView{byName: map[string]activityRow{}, readAt: time.Now()}
	err := owner.eachBox(ctx, func(ctx context.Context, b *box) error {
		if c.tables[b] == nil {
			c.tables[b] = activity.NewCountsTable(b.unitOfWork)
		}

		seriesByName, err := c.tables[b].Read(ctx, storage.Box(b.name), r.span)
		if err != nil {
			return err
		}

		for name, series := range seriesByName {
			v.byName[name] = newActivityRow(series)
		}

		return nil
	})
	if err != nil {
		return activityView{}, err
	}

	c.views[r] = v
	return v, nil
}

// parseActivityRange returns the range that param names, or the default if param is empty.
func parseActivityRange(param string) (activityRange, bool) {
	for _, r := range activityRanges {
		if param == "" || r.Param == param {
			return r, true
		}
	}
	return activityRange{}, false
}
