// Package outage decides how a forwarder reacts to publish failures that no single message explains.
//
//   - [Detector] detects an outage of the whole broker, and times the probes.
//   - [Breakers] delays the rows of a topic whose destination is busy.
//   - [Throttle] delays the rows that are likely to fail during a partial outage.
//
// An unclassified error is a publish error that does not say whether the message or the broker is the cause. A partial
// outage is one in which only some topics or messages fail.
//
// The package does no I/O and reads no clock. The forwarder reports each result with its time, and
// applies the decisions.
package outage

import (
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/timeutil"
)

// Config holds the forwarder's settings. All are positive.
type Config struct {
	MinRetry, MaxRetry time.Duration // the limits of a row's backoff
	MaxBackoff         time.Duration // the maximum backoff during an outage: ForwarderConfig.MaxPause
	Poll               time.Duration // the longest wait of an idle forwarder between claims
	WriteAllowance     time.Duration // the time that the forwarder usually needs to store a row's delay
}

// Row describes a claimed row.
type Row struct {
	Seq        int64
	Topic      string
	Attempt    int // the number of claims, including this one
	Rejections int // the failures that were blamed on the message and counted in the table
}

// Probes is the number of consecutive unclassified errors at which the broker is considered
// unavailable. During an outage, it is also the maximum number of rows claimed to test whether the
// broker is back.
const Probes = 10

const (
	maxTopics = 10_000  // maximum number of topics tracked
	maxRows   = 100_000 // maximum number of rows tracked

	// Delayed rows become due in groups of 250 rows, 250 ms apart. If they all became due together,
	// claims, which take the oldest due rows first, would reach the rows of other topics only after all of them.
	staggerGroupSize = 250
	staggerInterval  = 250 * time.Millisecond
)

// RetryDelay returns the backoff of a row that is retried without counting a rejection.
//
// Such a row has no count of failures, so the delay grows with the number of its claims.
func (c Config) RetryDelay(row Row) time.Duration { return c.backoff(row.Attempt - 1) }

// MaxPartialBackoff returns the maximum backoff for a busy topic or a row with unclassified errors.
// Both may be due to an outage of part of the broker, so the backoff is short, and publishing
// resumes soon after that outage ends.
func (c Config) MaxPartialBackoff() time.Duration {
	return max(c.MinRetry, min(c.MaxBackoff, c.MaxRetry))
}

// backoff returns the delay during an outage: about a second, doubled steps times, up to MaxBackoff.
func (c Config) backoff(steps int) time.Duration {
	return timeutil.Jittered(min(time.Second, c.MaxBackoff), c.MaxBackoff, steps)
}

// clearIfFull empties m if it has reached limit. An entry is normally removed when this forwarder publishes its row,
// so the entries of rows that other forwarders publish would accumulate. The maps only tune delays and the order of
// retries, so forgetting them loses no message.
func clearIfFull[K comparable, V any](m map[K]V, limit int) {
	if len(m) >= limit {
		clear(m)
	}
}
