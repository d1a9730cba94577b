package summary

import (
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/tables/activity"
)

// Process describes the routers of one consumer, or the forwarders of the outbox. The zero value means
// that their state is unknown: earlier releases and plain Watermill routers write no heartbeat.
type Process struct {
	Live    int           // the number of processes with a live heartbeat
	Expired bool          // all heartbeats have expired
	Age     time.Duration // of the latest heartbeat

	TimingOut bool // a live router reports that deliveries keep timing out before their handler
}

// Processes returns the state of each consumer in heartbeats, which must be sorted newest first.
// lastActive returns when a consumer last handled a message, on the database's clock.
func Processes(heartbeats []activity.Heartbeat, lastActive func(consumer string) time.Time) map[string]Process {
	all := map[string]Process{}
	for _, h := range heartbeats {
		for _, name := range h.Consumers {
			p, seen := all[name]
			if !seen {
				// Activity after the expiry comes from a process without a heartbeat, as after a rollback.
				p.Age = h.Age
				p.Expired = !h.Live() && !lastActive(name).After(h.SeenAt.Add(activity.Expiry))
			}

			if h.Live() {
				p.Live++
			}

			all[name] = p
		}
	}

	for _, h := range heartbeats {
		if !h.Live() || h.Report == nil {
			continue
		}

		for _, name := range h.Report.Timeouts {
			p := all[name] // a heartbeat omits handlers without an inbox
			all[name] = Process{Live: max(1, p.Live), Age: p.Age, TimingOut: true}
		}
	}

	return all
}

// Forwarders returns the state of the outbox's forwarders. heartbeats must be sorted newest first.
// lastActive is when a message was last published, on the database's clock.
//
// A forwarder of an earlier release reports nothing. The state is therefore unknown instead of expired
// if a message was published after the expiry, or if a live router has no report.
func Forwarders(heartbeats []activity.Heartbeat, lastActive time.Time) (p Process) {
	seen := false
	unreported := false
	for _, h := range heartbeats {
		unreported = unreported || (h.Live() && h.Report == nil)
		if !h.Forwards() {
			continue
		}

		if !seen {
			seen = true
			p.Expired = !h.Live() && !unreported && !lastActive.After(h.SeenAt.Add(activity.Expiry))
			p.Age = h.Age
		}

		if h.Live() {
			p.Live++
		}
	}

	return p
}
