// Package summary defines what the console's overview and the stats command report as needing attention.
package summary

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
)

// A Kind identifies an item. The values appear in the JSON output of stats.
type Kind string

// The kinds, in the order in which they are reported.
//
// Dead, Retrying and Paused need at least one such message or pause. The others mean:
//   - RowSecurity: row-level security is active for the role on one of the library's tables.
//   - NoLiveProcess: all heartbeats of a consumer, of the outbox's forwarders or of a router without
//     consumers have expired.
//   - PublishFailing: messages of an unpaused topic fail with errors that do not count as rejections.
//   - LongRunning: stored messages are still running after HandleTimeout.
//   - TimingOut: deliveries of a consumer keep timing out before their handler starts.
//   - OldBacklog: a pending message that no pause or limit holds has been due for over a minute.
//   - Throttled: an unpaused consumer has pending messages, and reached a limit in the last 30 seconds.
//   - PurgeLag: a row has outlived its retention and Retention.Every by over an hour.
//   - Incomplete: a query failed, or a read limit may hide failures.
//   - UnknownProcess: a consumer's process is unknown, or no router has written a heartbeat.
const (
	RowSecurity    Kind = "row_security"
	NoLiveProcess  Kind = "no_live_process"
	PublishFailing Kind = "publish_failing"
	LongRunning    Kind = "long_running"
	TimingOut      Kind = "timing_out"
	Dead           Kind = "dead"
	OldBacklog     Kind = "old_backlog"
	Retrying       Kind = "retrying"
	Paused         Kind = "paused"
	Throttled      Kind = "throttled"
	PurgeLag       Kind = "purge_lag"
	Incomplete     Kind = "incomplete"
	UnknownProcess Kind = "unknown_process"
)

// An Item is one line of the summary.
type Item struct {
	Kind      Kind     `json:"kind"`
	Text      string   `json:"text"`
	Consumers []string `json:"consumers,omitempty"` // worst first
	Outbox    bool     `json:"outbox,omitempty"`
	Routers   []string `json:"routers,omitempty"`
	Detail    string   `json:"detail,omitempty"` // the cause, the messages or the usual remedy
	Limit     string   `json:"limit,omitempty"`  // only for Throttled
}

// Where names the first affected consumers or routers, and the outbox if it is affected.
func (i Item) Where() string {
	const named = 3
	var names []string
	if i.Outbox {
		names = append(names, "outbox")
	}

	names = slices.Concat(names, i.Consumers, i.Routers)
	if len(names) > named {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:named], ", "), len(names)-named)
	}

	return strings.Join(names, ", ")
}

// Console is the handler that console.New returns, as an http.Handler. The CLI's stats command converts it back to
// this type to get the overview's summary, so package console need not export a function for that. The stats
// command uses no cached counts.
type Console struct {
	http.Handler
	// Summary covers the outbox and the given consumers, or all consumers if there are none.
	Summary func(ctx context.Context, consumers []string) ([]Item, error)
}
