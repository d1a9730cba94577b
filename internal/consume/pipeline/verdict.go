package pipeline

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	wm "github.com/ThreeDotsLabs/watermill/message/router/middleware"
	"github.com/sony/gobreaker"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/consume/delivery"
)

// The application's middlewares can replace or drop an error. Watermill's Retry returns the context's
// error, and its CircuitBreaker returns its own. Whether a failure counts is therefore decided from
// [delivery.Result.Runs], which is recorded inside those middlewares.

var (
	// errHidden marks an interruption that the application's middlewares have not returned. The message
	// stays unacked and runs again; see [Stages.awaitRedelivery].
	errHidden = fmt.Errorf("%w", inbox.ErrInterrupted)
	// errDropped is the errHidden for middlewares that have returned no error at all.
	errDropped = fmt.Errorf("%w, and a middleware dropped the error", errHidden)
)

// isInterruption reports whether a run ended in an outage, a wait for the pool or a canceled delivery.
func isInterruption(err error) bool {
	if !inbox.Transient(err) || errors.Is(err, ErrNacked) {
		return false
	}
	return errors.Is(err, inbox.ErrInterrupted) || errors.Is(err, inbox.ErrStore)
}

// endRun records the error of a run, and returns it as the application's middlewares receive it.
func endRun(ctx context.Context, d *delivery.Delivery, err error) error {
	switch {
	case inbox.Transient(err): // a stage has already decided that the error does not count
	case ctx.Err() != nil && d.Interrupted() && !errors.Is(err, delivery.ErrAckDeadline):
		// The delivery was canceled, for example by a shutdown, so the failure does not count.
		err = fmt.Errorf("%w: %w", inbox.ErrInterrupted, err)
	case IsBareCancel(err):
		// The delivery was not interrupted, so this error must not be taken for a shutdown.
		err = Blame(err)
	}

	err = Excuse(err)
	d.EndRun(err)
	return err
}

// Outages holds the time of the latest interrupted run of a router's handlers, which can share a
// circuit breaker. The zero value is ready to use.
type Outages struct{ latest atomic.Pointer[time.Time] }

// recoveryTime is how long after an outage a circuit breaker's rejections do not count. By default, a
// breaker stays open for a minute, and again after each failed trial.
const recoveryTime = 10 * time.Minute

// verdict returns the result of the application's middlewares, which have returned err. It compares err with the
// error that they received from the last run. If that run does not count as an attempt, err is quoted instead of
// wrapped, because it may be marked as permanent.
func (o *Outages) verdict(d *delivery.Delivery, msg *message.Message, err error) error {
	runs := d.Result().Runs
	inner := runs.LastErr

	// A timeout around a retry middleware can always expire before the last retry of a failing handler.
	// The earlier failure must then count, although the last run was interrupted.
	timedOutAfterFailure := runs.Failed && errors.Is(inner, context.DeadlineExceeded) && d.Err() == nil
	if timedOutAfterFailure {
		return blameMiddlewares(d, err)
	}

	interrupted := isInterruption(inner)
	if interrupted {
		// Watermill's Timeout leaves a canceled context on the message, which interrupts a retry although the
		// delivery is not canceled. That is no outage, and it can recur indefinitely.
		canceledByMiddleware := d.Err() == nil && errors.Is(inner, context.Canceled)
		if !canceledByMiddleware {
			now := time.Now()
			o.latest.Store(&now)
		}
	}

	if err == nil {
		// An interrupted message must run again, unless a poison queue has it. That would get a copy per run.
		if interrupted && !poisoned(d, msg) {
			return fmt.Errorf("%w: %w", errDropped, inner)
		}
		return nil
	}

	switch {
	case inbox.Transient(inner) && inbox.Transient(err):
		return err
	case interrupted:
		return fmt.Errorf("%w, and the middlewares returned %q: %w", errHidden, err.Error(), inner)
	case inbox.Transient(inner):
		return fmt.Errorf("the middlewares returned %q: %w", err.Error(), inner)
	case !runs.Started && mayBeBreaker(err) && o.hasRecentOutage():
		// The outage has probably opened the breaker, so the rejection says nothing about this message.
		return fmt.Errorf("%w: a middleware rejected the message after an outage: %q", errHidden, err.Error())
	}

	return blameMiddlewares(d, err)
}

// poisoned reports whether Watermill's poison queue has published msg during its delivery.
func poisoned(d *delivery.Delivery, msg *message.Message) bool {
	return msg.Metadata[wm.ReasonForPoisonedKey] != d.Original.Metadata[wm.ReasonForPoisonedKey]
}

// mayBeBreaker reports whether err is a rejection by Watermill's CircuitBreaker, or the timeout that
// Watermill's Retry returns in its place.
func mayBeBreaker(err error) bool {
	return errors.Is(err, gobreaker.ErrOpenState) || errors.Is(err, gobreaker.ErrTooManyRequests) ||
		err == context.DeadlineExceeded //nolint:errorlint // a wrapped timeout is a middleware's own failure
}

// hasRecentOutage reports whether a run was interrupted within recoveryTime.
func (o *Outages) hasRecentOutage() bool {
	latest := o.latest.Load()
	return latest != nil && time.Since(*latest) < recoveryTime
}
