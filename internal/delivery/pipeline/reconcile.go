package pipeline

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	wm "github.com/ThreeDotsLabs/watermill/message/router/middleware"
	"github.com/sony/gobreaker"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
)

// This file decides whether the result of the application's middlewares counts as an attempt. Those middlewares can
// replace or drop an error: Watermill's Retry returns the context's error, and its CircuitBreaker returns its own. The
// decision therefore also uses [delivery.Verdict.Calls], which is recorded inside them. A "run" is one call that they
// make to the next stage.

var (
	// errInterruptionHidden marks an interruption that the application's middlewares have replaced with another error.
	// The message then stays unacked, and runs again after a delay. Nacks could use up the broker's delivery limit,
	// because an open circuit breaker fails each redelivery immediately. See [Stages.awaitRerun].
	errInterruptionHidden = fmt.Errorf("%w", inbox.ErrInterrupted)
	// errInterruptionDropped is the errInterruptionHidden for middlewares that have returned no error at all. It has
	// its own delay, because such a middleware may act on each failure, for example by publishing a copy.
	errInterruptionDropped = fmt.Errorf("%w, and a middleware dropped the error", errInterruptionHidden)
)

// isInterruption reports whether a run ended in an outage, a wait for the pool or a canceled delivery. [ErrNacked] also
// matches inbox.ErrInterrupted, but is excluded: it means that the application has asked for a redelivery.
func isInterruption(err error) bool {
	if !inbox.Transient(err) || errors.Is(err, ErrNacked) {
		return false
	}
	return errors.Is(err, inbox.ErrInterrupted) || errors.Is(err, inbox.ErrStore)
}

// Outages holds the time of the latest interrupted run of a router's handlers, which can share a circuit breaker. The
// zero value is ready to use.
//
// An outage can open that breaker, which then rejects healthy messages. [Outages.reconcileError] uses the time to keep
// those rejections from counting as attempts.
type Outages struct{ lastInterruptedAt atomic.Pointer[time.Time] }

// breakerRecoveryTime is how long after an outage a circuit breaker's rejections do not count. By default, a
// breaker stays open for a minute, and again after each failed trial.
const breakerRecoveryTime = 10 * time.Minute

// reconcileError returns the error with which the outer stages continue, after the application's middlewares have
// returned err. It compares err with runErr, the error that the middlewares received from the last run. If that run was
// interrupted, reconcileError also records the time of the outage in o.
//
// If the run does not count as an attempt, the result wraps runErr and only quotes err. A middleware may have marked
// err as permanent, and wrapping it would keep that mark.
func (o *Outages) reconcileError(d *delivery.Delivery, msg *message.Message, err error) error {
	calls := d.Verdict().Calls
	runErr := calls.LastErr

	// Attempts finds an ignored message in the verdict, and marks it as dead. The stages in between would retry an error, or
	// send the message to the dead-letter topic and run its dead hook.
	if calls.EndedIgnored() {
		return nil
	}

	// Suppose that a timeout middleware wraps a retry middleware. The handler fails, the retry starts, and the timeout
	// interrupts it, while the delivery itself is not canceled (d.Err is nil). That can happen in every delivery, so
	// the earlier failure must count, or the message would never run out of attempts.
	timedOutAfterFailure := calls.Failed && errors.Is(runErr, context.DeadlineExceeded) && d.Err() == nil
	if timedOutAfterFailure {
		return blameMiddlewares(d, err)
	}

	interrupted := isInterruption(runErr)

	// Skipped duplicates and conflicts can open a circuit breaker, as an outage can.
	halt := d.Halted()
	isConflict := halt != nil && halt.Reason == delivery.IDReused
	if interrupted || isConflict || errors.Is(runErr, errCompensated) {
		o.recordIfOutage(d, runErr)
	}

	if err == nil {
		// A middleware has dropped the error of an interrupted run, so an ack would lose the unprocessed message. It
		// must run again, unless Watermill's poison queue has published it: each further run would publish another
		// copy.
		if interrupted && !sentToPoisonQueue(d, msg) {
			return fmt.Errorf("%w: %w", errInterruptionDropped, runErr)
		}
		return nil
	}

	switch {
	case inbox.Transient(runErr) && inbox.Transient(err):
		// The middlewares have kept the error transient, so it already does not count.
		return err
	case interrupted:
		// The middlewares have replaced an interruption with an error that would count.
		return fmt.Errorf("%w, and the middlewares returned %q: %w", errInterruptionHidden, err.Error(), runErr)
	case inbox.Transient(runErr):
		// They have replaced another transient error, such as ErrNacked. That is no outage, so it needs no
		// errInterruptionHidden.
		return fmt.Errorf("the middlewares returned %q: %w", err.Error(), runErr)
	case !calls.Started && mayBeCircuitBreakerError(err) && o.hasRecentOutage():
		// A middleware has rejected the message before any run. The outage has probably opened a circuit breaker, so
		// the rejection says nothing about this message.
		return fmt.Errorf("%w: a middleware rejected the message after an outage: %q", errInterruptionHidden, err.Error())
	}

	// No transient error of a run explains err, so it is the application's failure.
	return blameMiddlewares(d, err)
}

// recordIfOutage stores the current time as that of the latest outage, unless a middleware has caused the interruption.
func (o *Outages) recordIfOutage(d *delivery.Delivery, interruption error) {
	// Watermill's Timeout leaves a canceled context on the message, which interrupts a retry although the delivery is
	// not canceled. That is no outage, and it can recur indefinitely.
	canceledByMiddleware := d.Err() == nil && errors.Is(interruption, context.Canceled)
	if !canceledByMiddleware {
		now := time.Now()
		o.lastInterruptedAt.Store(&now)
	}
}

// sentToPoisonQueue reports whether Watermill's poison queue has published msg during its delivery. The poison queue
// writes its reason into the metadata. A message can arrive with an older reason, so only a change counts.
func sentToPoisonQueue(d *delivery.Delivery, msg *message.Message) bool {
	return msg.Metadata[wm.ReasonForPoisonedKey] != d.Original.Metadata[wm.ReasonForPoisonedKey]
}

// Poisoned reports whether Watermill's poison queue has taken msg after a run has failed with cause.
//
// A message that was requeued from the poison topic arrives with a reason, and can fail for that reason again.
func Poisoned(d *delivery.Delivery, msg *message.Message, cause error) bool {
	reason := msg.Metadata[wm.ReasonForPoisonedKey]
	if reason == "" {
		return false
	}

	sameReasonAgain := cause != nil && strings.Contains(reason, cause.Error())
	return sentToPoisonQueue(d, msg) || sameReasonAgain
}

// mayBeCircuitBreakerError reports whether err is a rejection by Watermill's CircuitBreaker, or the timeout that
// Watermill's Retry returns in its place.
func mayBeCircuitBreakerError(err error) bool {
	return errors.Is(err, gobreaker.ErrOpenState) || errors.Is(err, gobreaker.ErrTooManyRequests) ||
		err == context.DeadlineExceeded //nolint:errorlint // a wrapped timeout is a middleware's own failure
}

func (o *Outages) hasRecentOutage() bool {
	latest := o.lastInterruptedAt.Load()
	return latest != nil && time.Since(*latest) < breakerRecoveryTime
}
