package summary

import (
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/activity"
)

// Process describes the routers of one consumer. The zero value means that their state is unknown:
// earlier releases and plain Watermill routers write no heartbeat.
type Process struct {
	Live    int           // the number of routers with a live heartbeat
	Expired bool          // all heartbeats have expired
	Age     time.Duration // of the latest heartbeat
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
				p.Age, p.Expired = h.Age, !h.Live() && !lastActive(name).After(h.SeenAt.Add(activity.Expiry))
			}
			if h.Live() {
				p.Live++
			}
			all[name] = p
		}
	}
	return all
}
