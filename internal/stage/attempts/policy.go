package attempts

import (
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/timeutil"
)

// Policy mirrors middleware.RetryPolicy, which documents the fields.
type Policy struct {
	MaxAttempts      int
	CountBeforeStart bool
	Pauses           []time.Duration
	Longest          time.Duration
	Aside            bool
	Hold             time.Duration
	OrderingKey      string
	Ending           <-chan struct{}
}

// scheduledBackoff returns the entry of Pauses for the given number of failed deliveries, treating 0 like 1.
// Pauses must not be empty.
func (p Policy) scheduledBackoff(attempts int) time.Duration {
	position := min(max(attempts, 1), len(p.Pauses)) // the last entry repeats
	return p.Pauses[position-1]
}

// computeGracePeriod returns a period that starts at a message's first failure. During it, errors that request a
// retry delay (see [failure.RetryAfter]) do not count as attempts, so that short requested delays do not
// use up the attempts early. The period is the sum of Pauses, or 0 if MaxAttempts is set or
// requested delays are ignored.
func (p Policy) computeGracePeriod() (total time.Duration) {
	if p.MaxAttempts != 0 || p.Longest <= 0 {
		return 0
	}
	for _, delay := range p.Pauses {
		total += delay
	}
	return total
}

// minTotalBackoff returns the minimum total backoff of a message that has failed the given number of
// times. It sums that many delays of the schedule, each reduced by the maximum jitter of 20%.
//
// If less time has passed since the message's first failure, the broker has redelivered it early. The store then does
// not count the new failure, so that the message does not become dead before its schedule has ended.
func (p Policy) minTotalBackoff(attempts int) (total time.Duration) {
	for _, delay := range p.Pauses[:min(attempts, len(p.Pauses))] {
		total += delay - delay/5
	}

	repeats := attempts - len(p.Pauses)
	if repeats > 0 && len(p.Pauses) > 0 {
		last := p.Pauses[len(p.Pauses)-1]
		total += time.Duration(repeats) * (last - last/5)
	}
	return total
}

// backoffBeyondLimit returns the backoff of a message that can be retried beyond its limit of attempts, as when the
// store has failed to mark it as dead. It follows the schedule, whose last delay repeats. attempts is the number of
// failed deliveries.
func (p Policy) backoffBeyondLimit(attempts int) time.Duration {
	if len(p.Pauses) > 0 {
		return p.scheduledBackoff(attempts)
	}

	// Without a schedule, the backoff starts at one second, and doubles for each attempt beyond the limit.
	const longest = 256 * time.Second
	extraAttempts := max(0, attempts-max(1, p.MaxAttempts))
	return timeutil.Doubled(time.Second, longest, extraAttempts)
}

// unlimitedBackoff returns the backoff for a failure that is retried without a limit on attempts, such as a nack, a
// lost lease or a failure of the dead hook. attempts is the number of such failures.
//
// It follows the schedule, whose last delay can be milliseconds or hours. A minimum that doubles with each failure
// prevents an endless tight loop, and a maximum keeps the message from waiting for hours.
func (p Policy) unlimitedBackoff(attempts int) time.Duration {
	const (
		first   = 10 * time.Millisecond
		longest = 5 * time.Minute
	)

	shortest := timeutil.Doubled(first, longest, attempts)
	return min(max(p.backoffBeyondLimit(attempts), shortest), longest)
}
