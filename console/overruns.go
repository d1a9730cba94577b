package console

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/tables/activity"
)

// namedOverruns is the number of messages that the summary names.
const namedOverruns = 3

// overrunsView holds the messages that are still running after HandleTimeout, longest run first.
type overrunsView struct {
	list            []activity.Overrun
	ids             map[int64]string // by row, for the longest runs of each consumer
	missing, unread bool             // the table is unavailable; a query failed or timed out
}

func (v overrunsView) count(consumer string) (n number) {
	for _, o := range v.list {
		if o.Consumer == consumer {
			n.N++
		}
	}
	n.More = len(v.list) == activity.OverrunsRead
	return n
}

// describe names the longest runs of the given rows.
func (v overrunsView) describe(rows []consumerRow) string {
	var names []string
	for _, o := range v.list {
		if len(names) < namedOverruns && slices.ContainsFunc(rows, func(row consumerRow) bool { return row.Consumer == o.Consumer }) {
			name := fmt.Sprintf("#%d", o.Seq)
			if id := v.ids[o.Seq]; id != "" {
				name = id + " (" + name + ")"
			}
			names = append(names, name+" for "+short(o.Running))
		}
	}
	return strings.Join(names, ", ")
}

// overrunsCache holds the last result. It expires after freshFor.
type overrunsCache struct {
	reading chan struct{} // a semaphore that guards the other fields
	table   *activity.Overruns
	view    overrunsView
	expires time.Time
}

// readOverruns returns the overruns. The overview is shown even if they cannot be read.
func (c *console) readOverruns(ctx context.Context) overrunsView {
	if c.in == nil {
		return overrunsView{}
	}
	cache := c.sample.overruns
	select {
	case cache.reading <- struct{}{}:
		defer func() { <-cache.reading }()
	case <-ctx.Done():
		return overrunsView{unread: true}
	}
	if time.Now().Before(cache.expires) {
		return cache.view
	}
	if cache.table == nil {
		cache.table = activity.NewOverruns(c.in.work)
	}
	switch view, err := cache.query(ctx); {
	case errors.Is(err, errors.ErrUnsupported):
		cache.view, cache.expires = overrunsView{missing: true}, time.Now().Add(c.pace.details)
	case err != nil:
		if ctx.Err() == nil {
			logReadFailed.Log(c.cfg.Logger, err, nil)
		}
		return overrunsView{unread: true}
	default:
		cache.view, cache.expires = view, time.Now().Add(freshFor)
	}
	return cache.view
}

// query reads the table, and the message IDs that the previous result lacks.
func (c *overrunsCache) query(ctx context.Context) (overrunsView, error) {
	list, err := c.table.Read(ctx)
	view, named := overrunsView{list: list, ids: map[int64]string{}}, map[string]int{}
	for i := 0; err == nil && i < len(list); i++ {
		o := list[i]
		if named[o.Consumer]++; named[o.Consumer] > namedOverruns {
			continue
		}
		id, known := c.view.ids[o.Seq]
		if !known {
			id, err = c.table.MessageID(ctx, o.Seq)
		}
		view.ids[o.Seq] = id
	}
	return view, err
}
