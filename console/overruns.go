package console

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/watermill-inbox/watermill-inbox/internal/storage/activity"
)

// An overrun is a message whose handler is still running after HandleTimeout. Routers record them in a
// table, and this file reads them for the overview.

// maxNamedOverruns is the number of messages that the summary names.
const maxNamedOverruns = 3

// overrunsView holds the messages that are still running after HandleTimeout, longest run first.
type overrunsView struct {
	list []activity.Overrun
	ids  map[int64]string // message IDs by Overrun.Seq, for each consumer's first maxNamedOverruns overruns
}

// count returns the number of a consumer's overruns. It is a lower bound if the query reached its limit.
func (v overrunsView) count(consumer string) (n limitedCount) {
	for _, o := range v.list {
		if o.Consumer == consumer {
			n.N++
		}
	}

	// The query returns at most MaxOverrunsRead rows for all consumers together, so a full list may lack some of this
	// consumer's overruns.
	n.More = len(v.list) == activity.MaxOverrunsRead
	return n
}

// describe returns the detail of the summary's item: the longest overruns of the consumers in rows, each with its
// message and duration.
func (v overrunsView) describe(rows []consumerRow) string {
	var names []string
	for _, o := range v.list {
		if len(names) == maxNamedOverruns {
			break
		}
		if !slices.ContainsFunc(rows, func(row consumerRow) bool { return row.Consumer == o.Consumer }) {
			continue
		}

		name := fmt.Sprintf("#%d", o.Seq)
		if id := v.ids[o.Seq]; id != "" {
			name = id + " (" + name + ")"
		}
		names = append(names, name+" for "+formatDuration(o.Running))
	}

	return strings.Join(names, ", ")
}

// readWithOverruns returns the routers' heartbeats and the overruns. That takes one round trip, plus one for each
// message whose ID is not yet known. The caller holds c.semaphore.
func (c *routersCache) readWithOverruns(ctx context.Context) ([]activity.Heartbeat, overrunsView, error) {
	if c.overruns == nil { // the console has no inbox
		heartbeats, err := c.heartbeats.Read(ctx)
		return heartbeats, overrunsView{}, err
	}

	heartbeats, list, err := c.overruns.Read(ctx)
	if err != nil {
		return nil, overrunsView{}, err
	}

	return heartbeats, overrunsView{list: list, ids: c.messageIDs(ctx, list)}, nil
}

// messageIDs returns the message IDs of each consumer's longest overruns, by message number. list must start with the
// longest. The limit of maxNamedOverruns applies per consumer, because describe may be asked about only some consumers.
//
// If a lookup fails, the ID is left out, and describe shows only the message's number.
func (c *routersCache) messageIDs(ctx context.Context, list []activity.Overrun) map[int64]string {
	ids := map[int64]string{}
	perConsumer := map[string]int{}
	for _, o := range list {
		perConsumer[o.Consumer]++
		if perConsumer[o.Consumer] > maxNamedOverruns {
			continue
		}

		// Reuse the ID from the previous read, which saves a query.
		if id, known := c.view.overruns.ids[o.Seq]; known {
			ids[o.Seq] = id
			continue
		}

		id, err := c.overruns.MessageID(ctx, o.Seq)
		if err != nil {
			continue
		}
		ids[o.Seq] = id
	}

	return ids
}
