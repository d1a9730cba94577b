package summary

import (
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/storage/activity"
)

// This file derives from heartbeats whether a consumer or the outbox has a running process. A heartbeat is a row
// that a router renews periodically, and it expires when the renewals stop. Its report says whether the
// router runs a forwarder, and which consumers keep timing out.

// Process describes the routers of one consumer, or the forwarders of the outbox. The zero value means
// that their state is unknown: plain Watermill routers write no heartbeat.
type Process struct {
	Live    int           // the number of processes with a live heartbeat
	Expired bool          // all heartbeats have expired
	Age     time.Duration // of the latest heartbeat

	TimingOut bool // a live router reports that deliveries keep timing out before their handler
}

// Processes returns the state of each consumer in heartbeats, which must be sorted newest first.
// lastActive returns when a consumer last handled a message, on the database's clock.
//
// A consumer whose latest heartbeat has expired is not reported as Expired if it has handled a message since,
// because a process that writes no heartbeats must then be running it.
func Processes(heartbeats []activity.Heartbeat, lastActive func(consumer string) time.Time) map[string]Process {
	all := map[string]Process{}
	for _, h := range heartbeats {
		for _, name := range h.Consumers {
			// The first heartbeat of a consumer is its latest.
			p, seen := all[name]
			if !seen {
				p.Age = h.Age
				p.Expired = !h.Live() && !activeAfterExpiry(h, lastActive(name))
			}

			if h.Live() {
				p.Live++
			}

			all[name] = p
		}
	}

	for _, h := range heartbeats {
		// Only the reports of live routers describe current timeouts.
		if !h.Live() {
			continue
		}

		for _, name := range h.Report.Timeouts {
			// A heartbeat's Consumers omits handlers without an inbox, so the consumer may have no entry yet. The
			// router that reports the timeouts is live, so the consumer has at least one live process and is not
			// Expired.
			p := all[name]
			all[name] = Process{Live: max(1, p.Live), Age: p.Age, TimingOut: true}
		}
	}

	return all
}

// Forwarders returns the state of the outbox's forwarders. heartbeats must be sorted newest first.
// lastActive is when a message was last published, on the database's clock.
//
// A forwarder that uses RunOnce writes no heartbeat. The state is therefore unknown instead of expired if a message
// was published after the expiry.
func Forwarders(heartbeats []activity.Heartbeat, lastActive time.Time) (p Process) {
	seen := false
	for _, h := range heartbeats {
		if !h.Forwards() {
			continue
		}

		// The first heartbeat of a forwarder is the latest.
		if !seen {
			seen = true
			p.Age = h.Age
			p.Expired = !h.Live() && !activeAfterExpiry(h, lastActive)
		}

		if h.Live() {
			p.Live++
		}
	}

	return p
}

// activeAfterExpiry reports whether lastActive is later than the expiry of h. Such activity comes from a
// process without a heartbeat.
func activeAfterExpiry(h activity.Heartbeat, lastActive time.Time) bool {
	return lastActive.After(h.SeenAt.Add(activity.HeartbeatExpiry))
}
