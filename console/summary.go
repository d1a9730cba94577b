package console

import (
	"context"
	"slices"
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/operator/summary"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/msgstate"
)

// This file builds the summary at the top of the overview: the list of what needs attention.
//
// The command "watermill-inbox stats" prints the same summary, through summarize. Each row of the overview is a
// consumer, or the outbox if its Consumer is empty.

// maxPurgeLag is how far the purge of expired rows may be behind before the summary reports it. It equals the
// threshold in docs/monitoring/alerts.yml.
const maxPurgeLag = time.Hour

// timeoutRemedy covers the usual causes of deliveries that time out before their handler.
const timeoutRemedy = "Raise the timeout, reduce the number of messages in flight, or add Throttle before Timeout."

// summarize returns the summary for [summary.Console], without an HTTP request. If consumers is not empty, it omits
// the other consumers, but keeps the outbox. It stops the background sampling that reading the counts starts.
func (c *console) summarize(ctx context.Context, consumers []string) ([]summary.Item, error) {
	// readOverview needs a period for the activity, so pass the first one that the overview offers.
	r, err := c.readOverview(ctx, activityRanges[0])
	c.sampler.stop()
	if err != nil {
		return nil, err
	}

	r.rows = slices.DeleteFunc(r.rows, func(row consumerRow) bool {
		return len(consumers) > 0 && row.Consumer != "" && !slices.Contains(consumers, row.Consumer)
	})

	// A requested consumer without a row gets an empty one. The summary then reports its process as unknown, so
	// that a misspelled name does not look healthy.
	for _, name := range consumers {
		if !slices.ContainsFunc(r.rows, func(row consumerRow) bool { return row.Consumer == name }) {
			r.rows = append(r.rows, consumerRow{Consumer: name})
		}
	}

	return r.summary(), nil
}

// summaryRule describes an item of the summary that applies to some rows of the overview.
type summaryRule struct {
	kind    summary.Kind
	affects func(consumerRow) bool
	text    func(rowTotals) string // gets the totals of the affected rows
	detail  string                 // the item's Detail, if any
}

// appendItem returns items plus one item that names all the rows that rule affects. If it affects none, items is
// returned unchanged.
func (r overviewData) appendItem(items []summary.Item, rule summaryRule) []summary.Item {
	item := summary.Item{Kind: rule.kind, Detail: rule.detail}
	var sum rowTotals
	for _, row := range r.rows {
		if !rule.affects(row) {
			continue
		}

		sum.add(row)
		if row.Consumer == "" {
			item.Outbox = true
		} else {
			item.Consumers = append(item.Consumers, row.Consumer)
		}
	}
	if sum.rows.N == 0 {
		return items
	}

	item.Text = rule.text(sum)
	return append(items, item)
}

// summary returns what needs attention, most urgent first.
func (r overviewData) summary() []summary.Item {
	items := r.rowSecurity.items() // first, because it makes the other items unreliable

	items = r.appendItem(items, summaryRule{
		kind:    summary.NoLiveProcess,
		affects: func(row consumerRow) bool { return row.Consumer != "" && row.Process.Expired },
		text: func(t rowTotals) string {
			return "No live process seen for " + t.rows.withNoun("consumer") +
				"; last heartbeat " + formatDuration(t.latestHeartbeatAge) + " ago"
		},
	})
	items = r.appendItem(items, summaryRule{
		kind:    summary.NoLiveProcess,
		affects: func(row consumerRow) bool { return row.Consumer == "" && row.Process.Expired },
		text: func(t rowTotals) string {
			return "No live forwarder seen; last heartbeat " + formatDuration(t.latestHeartbeatAge) + " ago"
		},
	})
	if names := r.routers.expiredWithoutConsumers(); len(names) > 0 {
		text := "No live process seen for " + limitedCount{N: int64(len(names))}.withNoun("router")
		items = append(items, summary.Item{Kind: summary.NoLiveProcess, Text: text, Routers: names})
	}

	items = r.appendItem(items, summaryRule{
		kind:    summary.PublishFailing,
		affects: func(row consumerRow) bool { return row.Unpublished.N > 0 },
		text: func(t rowTotals) string {
			return "Publishing is failing for at least " + t.publishFailures.withNoun("message")
		},
		detail: msgstate.DisplayError(r.countPublishFailures().cause),
	})
	items = r.appendItem(items, summaryRule{
		kind:    summary.LongRunning,
		affects: func(row consumerRow) bool { return row.Overruns.N > 0 },
		text:    func(t rowTotals) string { return t.overruns.withNoun("message") + " running longer than HandleTimeout" },
		detail:  r.routers.overruns.describe(r.rows),
	})
	items = r.appendItem(items, summaryRule{
		kind:    summary.TimingOut,
		affects: func(row consumerRow) bool { return row.Process.TimingOut },
		text:    func(rowTotals) string { return "Deliveries keep timing out before their handler starts" },
		detail:  timeoutRemedy,
	})

	items = r.appendItem(items, summaryRule{
		kind:    summary.Dead,
		affects: func(row consumerRow) bool { return row.Dead.N > 0 },
		text:    func(t rowTotals) string { return t.dead.withNoun("dead message") },
	})
	items = r.appendItem(items, summaryRule{
		kind:    summary.OldBacklog,
		affects: consumerRow.Late,
		text:    func(t rowTotals) string { return "Backlog up to " + formatDuration(t.oldestBacklog) + " old" },
	})
	items = r.appendItem(items, summaryRule{
		kind:    summary.Retrying,
		affects: func(row consumerRow) bool { return row.Retrying.N > 0 },
		text:    func(t rowTotals) string { return t.retrying.withNoun("retrying message") },
	})

	items = r.appendItem(items, summaryRule{
		kind:    summary.Paused,
		affects: func(row consumerRow) bool { return row.pauses > 0 },
		text:    func(t rowTotals) string { return t.pauses.withNoun("pause") },
	})
	for _, row := range r.rows {
		if row.Throttle != nil {
			items = append(items, row.Throttle.item())
		}
	}

	if lag := r.routers.purgeLag(); lag > maxPurgeLag {
		items = append(items, summary.Item{Kind: summary.PurgeLag, Text: "The purge is " + formatDuration(lag) + " behind"})
	}

	if text := r.incompleteReason(); text != "" {
		items = append(items, summary.Item{Kind: summary.Incomplete, Text: text})
	}

	// Without heartbeats, every process is unknown, so one item gives the cause instead of naming each consumer.
	switch {
	case r.routers.Unread: // incompleteReason has reported it
	case len(r.routers.heartbeats) == 0:
		items = append(items, summary.Item{
			Kind: summary.UnknownProcess,
			Text: "Processes unknown: no router has written a heartbeat",
		})
	default:
		items = r.appendItem(items, summaryRule{
			kind:    summary.UnknownProcess,
			affects: consumerRow.processUnknown,
			text:    func(t rowTotals) string { return "Process unknown for " + t.rows.withNoun("consumer") },
		})
	}

	return items
}

// incompleteReason explains why the summary may omit a problem. If several reasons apply, it returns only the first. It
// returns "" if the summary is complete.
func (r overviewData) incompleteReason() string {
	var sum rowTotals
	for _, row := range r.rows {
		sum.add(row)
	}

	queryFailed := r.failuresUnread || r.routers.Unread ||
		r.pausedConsumers.Unread || r.pausedTopics.Unread || r.rowSecurity.unread

	// If the inbox's failure groups stopped at their row limit, a count of 0 does not prove that there are no such
	// messages. A higher count already has its own item.
	mayMissDead := sum.dead.N == 0 && r.failures.inbox.MoreDead
	mayMissRetrying := sum.retrying.N == 0 && r.failures.inbox.MoreFailing

	switch {
	case queryFailed:
		return "This summary is incomplete, because a query failed or timed out"
	case mayMissDead || mayMissRetrying:
		return "This summary is incomplete, because there are too many failed messages to count"
	}

	return ""
}

// rowTotals aggregates the rows of one summary item.
type rowTotals struct {
	rows, dead, retrying, pauses limitedCount
	publishFailures, overruns    limitedCount
	oldestBacklog                time.Duration
	latestHeartbeatAge           time.Duration // the age of the latest heartbeat
}

// add includes row in the totals. It sums the counts, and keeps the oldest backlog and the latest heartbeat.
func (t *rowTotals) add(row consumerRow) {
	t.rows.N++
	if t.rows.N == 1 || row.Process.Age < t.latestHeartbeatAge {
		t.latestHeartbeatAge = row.Process.Age
	}

	t.dead = t.dead.plus(row.Dead)
	t.retrying = t.retrying.plus(row.Retrying)
	t.oldestBacklog = max(t.oldestBacklog, row.backlogAge)
	t.publishFailures = t.publishFailures.plus(row.Unpublished.limitedCount)
	t.overruns = t.overruns.plus(row.Overruns)
	t.pauses.N += row.pauses
}
