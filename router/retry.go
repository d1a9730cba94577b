package router

import (
	"cmp"
	"slices"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/middleware"
)

// Retry is the policy for failed handlers, each try in a fresh transaction.
type Retry struct {
	// Tries is how often a delivery is handled in this process before it has failed. Default: 3. 1
	// means no retry.
	Tries int
	// Pauses is the backoff schedule between failed deliveries, with ±20% jitter. It needs an inbox.
	// After the last pause and another failure the message is dead. If MaxAttempts allows more deliveries, the last pause repeats.
	// Default: 2 s, 10 s, 1 min, 5 min, 30 min and 2 h. If MaxAttempts is set, there is no default, and the router logs a warning;
	// an empty slice selects immediate retries without that warning.
	Pauses []time.Duration
	// Aside stores a failed message in the inbox during its backoff, so that other messages pass it.
	// Off holds the delivery instead, which keeps the order. Default: Auto, which follows SubscriberConfig.Ordered.
	Aside Switch
	// MaxAttempts is the number of failed deliveries, over restarts of the process and of the broker,
	// at which a message becomes a dead inbox row; negative: never. Default: one more than there are Pauses. It has no effect
	// without an inbox. With DeadLetter, which takes a message after its first failed delivery, it is
	// for those that could not be published there.
	MaxAttempts int
	// CountBeforeStart counts a delivery before its handler runs, so that a message which kills the
	// process is dead at last too, for two short transactions a message. Default: a delivery is
	// counted when it has failed.
	CountBeforeStart bool
	// Permanent reports whether no further try can fix an error of a handler: its message is not
	// tried again, but dead at once, as with [middleware.Permanent]. Default: none is.
	Permanent func(error) bool
	// Interval is the pause before the second try; it doubles. Default: 100 ms.
	Interval time.Duration
	// MaxInterval bounds the pause. Default: 10 s.
	MaxInterval time.Duration
	// Horizon is the longest time after which a message may be delivered again, by delay queues,
	// the broker's redelivery or a replay. Retention.Processed must be longer. Default: 1 h.
	Horizon time.Duration
}

// defaultPauses bridge the outage of a service that the handler calls.
var defaultPauses = []time.Duration{2 * time.Second, 10 * time.Second, time.Minute, 5 * time.Minute, 30 * time.Minute, 2 * time.Hour}

// retry merges the subscriber's retry settings with the router's.
func (c SubscriberConfig) retry(router Retry) Retry {
	r := c.Retry
	if r.Pauses == nil && r.MaxAttempts == 0 {
		r.Pauses, r.MaxAttempts = router.Pauses, router.MaxAttempts
	}
	if c.Ordered == Auto {
		r.Aside = cmp.Or(r.Aside, router.Aside)
	}
	r.Tries = cmp.Or(r.Tries, router.Tries)
	r.CountBeforeStart = r.CountBeforeStart || router.CountBeforeStart
	if r.Permanent == nil {
		r.Permanent = router.Permanent
	}
	r.Interval = cmp.Or(r.Interval, router.Interval)
	r.MaxInterval = cmp.Or(r.MaxInterval, router.MaxInterval)
	r.Horizon = cmp.Or(r.Horizon, router.Horizon)
	return r
}

// backoff returns the schedule. The default omits pauses that approach the retention, after which a retry could not be deduplicated.
func (r Retry) backoff(keep Retention) []time.Duration {
	if r.Pauses != nil || r.MaxAttempts != 0 {
		return r.Pauses
	}
	retention := keep.Processed
	if retention <= 0 {
		retention = keep.Dead // failures are counted for this long
	}
	return slices.DeleteFunc(slices.Clone(defaultPauses), func(pause time.Duration) bool { return retention > 0 && pause*2 > retention })
}

// acceptedBackoff returns the schedule that Config.Accepted sets for accepted messages, or nil.
func acceptedBackoff(cfg inboxstore.SubscriberConfig) (pauses []time.Duration) {
	if cfg.MinRetry == 0 && cfg.MaxRetry == 0 {
		return nil
	}
	pause, limit := cmp.Or(cfg.MinRetry, time.Second), cmp.Or(cfg.MaxRetry, 5*time.Minute)
	for range middleware.DefaultAttempts - 1 {
		pauses = append(pauses, min(pause, limit))
		pause *= 2
	}
	return pauses
}
