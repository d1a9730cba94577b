package queue

import (
	"context"
	"fmt"
	"time"

	"github.com/ThreeDotsLabs/watermill"

	"github.com/watermill-inbox/watermill-inbox/internal/observe/logline"
	"github.com/watermill-inbox/watermill-inbox/internal/timeutil"
)

// failureStreak counts consecutive failures of one database operation.
type failureStreak int

// nextBackoff returns the delay to wait after one more failure. It starts at about a second and doubles with each
// failure. limit, which is [Config.MaxBackoff], can also lower its start.
func (n *failureStreak) nextBackoff(limit time.Duration) time.Duration {
	return timeutil.Jittered(min(time.Second, limit), limit, int(*n))
}

// recordFailure counts a failure, and logs line. retryDelay is how long the caller will wait before it retries.
func (n *failureStreak) recordFailure(t *Telemetry, line logline.Error, err error, retryDelay time.Duration) {
	*n++
	t.logRepeating(line, TruncateError(err), watermill.LogFields{"failures": int(*n), "pause": retryDelay.String()})
}

// recordSuccess ends the streak after a success, and logs line if there were failures.
func (n *failureStreak) recordSuccess(t *Telemetry, line logline.Info) {
	if *n > 0 {
		t.logInfo(line, watermill.LogFields{"failures": int(*n)})
	}
	*n = 0
}

// BackOff logs err as a failed claim, and waits as the claim loop would after it. It is for a check of the database that
// precedes [Engine.Run]. earlierFailures is the number of consecutive failures before this one.
func (e *Engine) BackOff(ctx context.Context, err error, earlierFailures int) {
	failures := failureStreak(earlierFailures)
	backoff := failures.nextBackoff(e.cfg.MaxBackoff)
	failures.recordFailure(e.cfg.Telemetry, logClaimFailed, err, backoff)
	timeutil.Sleep(ctx, backoff)
}

// maxFailedClaims is the number of consecutive failed claims that fail the router's readiness check. It lets readiness
// pass during a single failure, such as a lost connection.
const maxFailedClaims = 3

// recordClaimFailure stores err for the readiness check, once failures has reached maxFailedClaims.
func (e *Engine) recordClaimFailure(failures failureStreak, err error) {
	if failures < maxFailedClaims {
		return
	}

	err = fmt.Errorf("the last %d claims of %s have failed: %w", failures, e.cfg.Telemetry.names.queue, TruncateError(err))
	e.claimErr.Store(&err)
}

// ClaimError returns an error while every claim of [Engine.Run] fails, and otherwise nil.
//
// The router's health check reports this error. The database can answer pings meanwhile.
func (e *Engine) ClaimError() error {
	if err := e.claimErr.Load(); err != nil {
		return *err
	}
	return nil
}
