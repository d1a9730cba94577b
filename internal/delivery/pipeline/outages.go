package pipeline

import (
	"sync/atomic"
	"time"
)

// Outages holds the time of the latest interrupted run of a router's handlers, which can share a circuit breaker. The
// zero value is ready to use.
//
// An outage can open that breaker, which then rejects healthy messages. [tryResult.reconcile] keeps those rejections
// from counting as attempts.
type Outages struct{ lastInterruptedAt atomic.Pointer[time.Time] }

// breakerRecoveryTime is how long after an outage a circuit breaker's rejections do not count. By default, a
// breaker stays open for a minute, and again after each failed trial.
const breakerRecoveryTime = 10 * time.Minute

func (o *Outages) record() {
	now := time.Now()
	o.lastInterruptedAt.Store(&now)
}

func (o *Outages) hasRecent() bool {
	latest := o.lastInterruptedAt.Load()
	return latest != nil && time.Since(*latest) < breakerRecoveryTime
}
