package middleware

import (
	"github.com/watermill-inbox/watermill-inbox/internal/activity"
	"github.com/watermill-inbox/watermill-inbox/internal/telemetry"
)

// withActivity makes the counters in metrics also count the activity that the console shows. The
// store itself counts dead messages.
func withActivity[Store any](store Store, metrics *telemetry.Inbox) *telemetry.Inbox {
	work := activity.WorkOf(store)
	count := func(kind activity.Kind) telemetry.Listener {
		return func(n int64, consumer string) {
			if consumer != "" { // an empty name means the outbox
				activity.Count(work, consumer, kind, n)
			}
		}
	}
	metrics.Handled.Listen(count(activity.Processed))
	metrics.Failed.Listen(count(activity.Failed))
	return metrics
}
