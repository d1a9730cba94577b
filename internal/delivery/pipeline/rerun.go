package pipeline

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/testhook"
	"github.com/watermill-inbox/watermill-inbox/internal/timeutil"
)

// ErrNacked is the error for a handler that nacked its message and returned nil. The transaction
// must be rolled back, or the inbox would skip the redelivery that the handler asked for.
var ErrNacked = fmt.Errorf("%w: the handler called Nack (or a middleware did), so any open transaction is rolled back and no attempt is counted", inbox.ErrInterrupted)

// RerunPolicy decides when the stages run again for a broker's message that stays unacked. Unlike a redelivery by the
// broker, such a rerun cannot discard the message or use up its delivery limit.
//
// [Stages.ackOrNack] consults it after each failure. Here, a "run" is one pass through all stages inside ackOrNack, and
// to "hold" a message is to wait without acking or nacking it.
type RerunPolicy struct {
	// NackDiscards reports whether a nack can remove the message from its queue. It may be nil.
	// first and latest are the errors of the delivery's first and latest run.
	NackDiscards func(ctx context.Context, first, latest error) bool
	// HoldLimit limits how long a message is held after an interruption that the application's
	// middlewares have hidden. Without [Stages.Attempts], it also applies after a handler's nack.
	HoldLimit time.Duration
	// Ending is closed when the subscription is about to end. It may be nil.
	Ending <-chan struct{}
	// StoresAtShutdown is set if, once Ending is closed, [Stages.Attempts] stores a failed message that a nack would discard.
	StoresAtShutdown bool
}

// rerunState is the state of one delivery between its runs.
type rerunState struct {
	began          time.Time // when the first run began; HoldLimit counts from then
	failedRuns     int
	firstErr       error // the error of the first run
	ranAfterCancel bool  // the latest run began after the delivery was canceled
}

// The delay between two runs starts at minRerunDelay, and doubles up to a limit. maxDiscardDelay is the limit if a
// nack would discard the message, or if a middleware has dropped an interruption. maxNackDelay is the limit after a
// handler's Nack. With [Stages.Attempts], that stage applies the backoff after a Nack instead.
const (
	minRerunDelay   = time.Second
	maxDiscardDelay = 30 * time.Second
	maxNackDelay    = 5 * time.Minute
)

// backoff returns the backoff before the next run, which doubles with each failed run.
func (r *rerunState) backoff(limit time.Duration) time.Duration {
	return timeutil.Doubled(minRerunDelay, limit, r.failedRuns-1)
}

// needsRedelivery reports whether the broker should deliver a message again after err.
func (s *Stages) needsRedelivery(err error) bool { return s.RequeueAll || inbox.Transient(err) }

// awaitRerun waits after a run has failed with err, and reports whether the stages should run again. If it returns
// false, the caller nacks the message. It counts the failure in r.
func (s *Stages) awaitRerun(ctx context.Context, r *rerunState, err error) bool {
	d := delivery.FromContext(ctx)
	r.failedRuns++

	if d == nil || d.Stored != nil || errors.Is(err, delivery.ErrPaused) {
		return false // the inbox subscriber and the pause stages have their own rules
	}

	if s.Attempts != nil && delivery.IsAcked(d.Message) {
		return false // Attempts has stored the message as dead
	}

	if r.failedRuns == 1 {
		r.firstErr = err
	}

	requested := d.TakeRerun(err)

	// Transient is false if the application's code has returned ErrNacked as its own error, which is an ordinary
	// failure.
	nacked := inbox.Transient(err) && errors.Is(err, ErrNacked)
	if nacked && requested == delivery.NackBackoffElapsed {
		return true
	}

	// If the broker should deliver the message again, but a nack would discard it, the message must run again here.
	// ErrPhantom is an empty delivery from a closing AMQP channel, so discarding it loses no message.
	mustSurviveNack := s.Rerun.NackDiscards != nil && s.needsRedelivery(err) && !errors.Is(err, inbox.ErrPhantom)
	if mustSurviveNack && s.Rerun.NackDiscards(ctx, r.firstErr, err) {
		return s.Rerun.waitToAvoidDiscard(ctx, r)
	}

	// The remaining cases hold the message for a limited time. They are skipped if ctx has a testhook.Step, which
	// package routertest sets, so that a test does not wait in real time.
	mayWait := testhook.In[testhook.Step](ctx) == nil
	holdUntil := r.began.Add(s.Rerun.HoldLimit)

	// The run was interrupted, for example by an outage, and a middleware has replaced or dropped that error. If the
	// middleware is an open circuit breaker, each redelivery fails immediately, so nacks would soon exhaust the
	// broker's delivery limit. Hold the message instead. The wait uses part of the ack deadline, so DeadlineShortened
	// keeps a missed deadline from counting as an attempt.
	interruptionIsHidden := requested == delivery.InterruptionReplaced || requested == delivery.InterruptionDropped
	if interruptionIsHidden && mayWait {
		d.DeadlineShortened.Store(true)

		delay := minRerunDelay
		if requested == delivery.InterruptionDropped {
			// The middleware may act on each failure, for example by publishing a copy.
			delay = r.backoff(maxDiscardDelay)
		}

		return s.Rerun.waitWithinLimit(ctx, delay, holdUntil)
	}

	// Without Attempts, no other stage applies a backoff after a handler's nack.
	if nacked && s.Attempts == nil && mayWait {
		return s.Rerun.waitWithinLimit(ctx, r.backoff(maxNackDelay), holdUntil)
	}

	return false
}

// waitWithinLimit waits for delay, but not beyond end. It reports whether the whole delay has elapsed, so that the
// stages may run again. A canceled delivery or an ending subscription cuts the wait short.
func (p *RerunPolicy) waitWithinLimit(ctx context.Context, delay time.Duration, end time.Time) bool {
	left := time.Until(end)
	slept := timeutil.Sleep(ctx, min(delay, left), p.Ending)
	return slept && delay < left
}

// waitToAvoidDiscard waits before the next run of a message that a nack would discard, and reports whether to run it.
// Unlike waitWithinLimit, it has no time limit: the message runs again until its delivery is canceled. It records that
// cancellation in r.
func (p *RerunPolicy) waitToAvoidDiscard(ctx context.Context, r *rerunState) bool {
	if r.ranAfterCancel {
		return false
	}

	select {
	case <-p.Ending:
		// Little time is left before the close timeout cancels ctx, so use the shortest delay. Ending is not passed
		// to Sleep here, because the closed channel would end the wait immediately.
		timeutil.Sleep(ctx, minRerunDelay)
	default:
		timeutil.Sleep(ctx, r.backoff(maxDiscardDelay), p.Ending)
	}

	// A canceled delivery gets one more run only if [Stages.Attempts] will store the message in that run.
	r.ranAfterCancel = ctx.Err() != nil
	return !r.ranAfterCancel || p.StoresAtShutdown
}
