package console

import (
	"context"
	"errors"
	"maps"
	"net/http"
	"slices"
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/activity"
	"github.com/watermill-inbox/watermill-inbox/internal/optional"
)

// activityRange is a time range that the overview offers.
type activityRange struct {
	Param, Label, Period string
	span                 activity.Range
}

// activityRanges lists the ranges, the default first.
var activityRanges = []activityRange{{"1h", "Last hour", "minute", activity.Hour}, {"24h", "Last 24 hours", "hour", activity.Day}}

// activityRow is the activity of one consumer or of the outbox, prepared for display.
type activityRow struct {
	Consumer                string // empty for the outbox
	Processed, Failed, Dead int64
	LastActive              time.Time
	Bars                    bars
}

func newActivityRow(name string, s activity.Series) activityRow {
	var total activity.Counts
	for _, counts := range s.Periods {
		total = total.Plus(counts)
	}
	row := activityRow{name, total[activity.Processed], total[activity.Failed], total[activity.Dead], s.LastActive, barsOf(s.Periods)}
	if now := time.Now(); row.LastActive.After(now) { // the database's clock is ahead
		row.LastActive = now
	}
	return row
}

// activityView is the activity section of the overview.
type activityView struct {
	Range           activityRange
	Ranges          []activityRange
	Rows            []activityRow
	Missing, Unread bool // the table is unavailable; the query failed or timed out

	byName map[string]activityRow
	at     time.Time
}

// activityCache holds the last result for each range.
type activityCache struct {
	reading chan struct{} // a semaphore that guards the other fields
	tables  map[*box]*activity.Table
	views   map[activityRange]activityView
}

func newActivityCache() *activityCache {
	return &activityCache{reading: make(chan struct{}, 1), tables: map[*box]*activity.Table{}, views: map[activityRange]activityView{}}
}

// view returns the activity in the boxes of page. It queries the database if the cached view has
// expired.
func (c *activityCache) view(ctx context.Context, r activityRange, page *console) (activityView, error) {
	select {
	case c.reading <- struct{}{}:
		defer func() { <-c.reading }()
	case <-ctx.Done():
		return activityView{}, ctx.Err()
	}
	if known := c.views[r]; time.Since(known.at) < page.pace.details {
		return known, nil
	}
	v := activityView{byName: map[string]activityRow{}, at: time.Now()}
	err := page.eachBox(ctx, func(ctx context.Context, b *box) error {
		if v.Missing {
			return nil
		}
		if c.tables[b] == nil {
			c.tables[b] = activity.NewTable(b.work)
		}
		all, err := c.tables[b].Read(ctx, optional.Box(b.name), r.span)
		if v.Missing = errors.Is(err, errors.ErrUnsupported); err != nil && !v.Missing {
			return err
		}
		for name, series := range all {
			v.byName[name] = newActivityRow(name, series)
		}
		return nil
	})
	if err != nil {
		return activityView{}, err
	}
	c.views[r] = v
	return v, nil
}

// beginOverview starts reading the activity, and returns a function that adds the result to the
// other data of the overview and responds. The page is shown even if the activity cannot be read.
func (c *console) beginOverview(ctx context.Context, w http.ResponseWriter, r *http.Request, a Access) (show func(data map[string]any)) {
	param := r.URL.Query().Get("range")
	i := slices.IndexFunc(activityRanges, func(r activityRange) bool { return param == "" || r.Param == param })
	if i < 0 {
		return func(map[string]any) {
			c.refuse(w, r, a, http.StatusBadRequest, "Invalid range", "The range must be 1h or 24h.")
		}
	}
	var v activityView
	read := aside(func() (err error) {
		v, err = c.sample.activity.view(ctx, activityRanges[i], c)
		return err
	})
	return func(data map[string]any) {
		err := <-read
		if err != nil && ctx.Err() == nil {
			logReadFailed.Log(c.cfg.Logger, err, nil)
		}
		standings, _ := data["Standings"].([]standing)
		v.Range, v.Ranges, v.Unread, v.Rows = activityRanges[i], activityRanges, err != nil, v.rows(standings)
		data["Activity"] = v
		c.show(w, r, a, "now", "Overview", data)
	}
}

// rows returns a sorted row for each name that has activity or is in standings.
func (v activityView) rows(standings []standing) []activityRow {
	rows := slices.Collect(maps.Values(v.byName))
	for _, s := range standings {
		if _, active := v.byName[s.Consumer]; !active {
			rows = append(rows, activityRow{Consumer: s.Consumer})
		}
	}
	slices.SortFunc(rows, func(a, b activityRow) int {
		return byName(standing{Consumer: a.Consumer}, standing{Consumer: b.Consumer})
	})
	return rows
}
