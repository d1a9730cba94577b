package pipeline

import (
	"context"
	"errors"
	"fmt"

	"github.com/sony/gobreaker"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// This file decides which failures count as an attempt. A transient error (see [inbox.Transient]) does not count, and
// only the library's stages may report one. But the application can get the same errors from its own calls, for
// example inbox.ErrInFlight from Erase. If those did not count, the message could be retried indefinitely.
//
// An error passes these rules on its way out:
//
//  1. [CountAsAttempt], when the handler returns it.
//  2. [Stages.errorOfRun], before the application's middlewares receive it.
//  3. [tryResult.reconcile], when they return. They can have replaced or dropped it.
//  4. [ErrorOfCanceledDelivery], after the immediate retries.
//
// The answer travels in the error rather than in the delivery, for two reasons. The application's middlewares see only
// the error when they call inbox.Transient or middleware.ShouldDeadLetter. They can also return the error of another
// delivery's run, as one does that lets concurrent duplicates share a call.

// errorOfRun returns the error that the application's middlewares receive from a run that has returned err.
func (s *Stages) errorOfRun(ctx context.Context, err error) error {
	d := delivery.FromContext(ctx)
	if err == nil && d.SkippedAsCompensated() {
		err = errCompensated
	}
	if err == nil {
		return nil
	}

	// If the run has used watermill-sql's transaction without joining it, the message will be redelivered.
	if interrupted := s.SubscriberTx.Interruption(ctx); interrupted != nil {
		err = interrupted
	}

	switch {
	case inbox.Transient(err): // a stage has already decided that the error does not count
	case ctx.Err() != nil && d.Interrupted() && !errors.Is(err, delivery.ErrAckDeadline):
		// The delivery was canceled, for example by a shutdown, so the failure does not count. A missed ack deadline
		// does count, because a handler that is always too slow must run out of attempts.
		err = fmt.Errorf("%w: %w", inbox.ErrInterrupted, err)
	case IsBareCancel(err):
		// The delivery was not interrupted, but the outer stages would take a bare context.Canceled for a shutdown.
		err = CountAsAttempt(err)
	}

	// A transient error must still not count when the middlewares return it.
	return MarkAsLibraryError(err)
}

// A tryResult holds the facts about one pass through the application's middlewares. A "run" is one call that they make
// to the next stage.
type tryResult struct {
	returned error // by the middlewares
	verdict  delivery.Verdict

	isCanceled    bool // the delivery itself is canceled, and not only a context that a middleware has derived
	isConflict    bool // a different message has the ID
	isPoisoned    bool // Watermill's poison queue has published the message, and dropped the error
	followsOutage bool // see [Outages]
}

// reconcile returns the error with which the outer stages continue, and any reason to hold the message instead of
// nacking it. It compares the returned error with that of the last run, because Watermill's Retry returns the context's
// error instead, and its CircuitBreaker its own.
//
// If the run does not count as an attempt, the result wraps the run's error and only quotes the returned one. A
// middleware may have marked that as permanent, and wrapping it would keep the mark.
func (t *tryResult) reconcile() (delivery.Rerun, error) {
	err := t.returned
	calls := t.verdict.Calls
	runErr := calls.LastErr

	// Attempts finds an ignored message in the verdict, and marks it as dead. The stages in between would retry an error, or
	// send the message to the dead-letter topic and run its dead hook.
	if calls.EndedIgnored() {
		return delivery.NoRerun, nil
	}

	if t.timedOutAfterFailure() {
		return delivery.NoRerun, t.blameMiddlewares()
	}

	interrupted := isInterruption(runErr)

	if err == nil {
		// A middleware has dropped the error of an interrupted run, so an ack would lose the unprocessed message. It
		// must run again, unless Watermill's poison queue has published it: each further run would publish another
		// copy.
		if interrupted && !t.isPoisoned {
			return delivery.InterruptionDropped, fmt.Errorf("%w, and a middleware dropped the error: %w", inbox.ErrInterrupted, runErr)
		}
		return delivery.NoRerun, nil
	}

	switch {
	case inbox.Transient(runErr) && inbox.Transient(err):
		// The middlewares have kept the error transient, so it already does not count.
		return delivery.NoRerun, err
	case interrupted:
		// The middlewares have replaced an interruption with an error that would count.
		return delivery.InterruptionReplaced, fmt.Errorf("%w, and the middlewares returned %q: %w", inbox.ErrInterrupted, err.Error(), runErr)
	case inbox.Transient(runErr):
		// They have replaced another transient error, such as ErrNacked. That is no outage, so it needs no hold.
		return delivery.NoRerun, fmt.Errorf("the middlewares returned %q: %w", err.Error(), runErr)
	case !calls.Started && mayBeCircuitBreakerError(err) && t.followsOutage:
		// A middleware has rejected the message before any run. The outage has probably opened a circuit breaker, so
		// the rejection says nothing about this message.
		return delivery.InterruptionReplaced, fmt.Errorf("%w: a middleware rejected the message after an outage: %q", inbox.ErrInterrupted, err.Error())
	}

	// No transient error of a run explains err, so it is the application's failure.
	return delivery.NoRerun, t.blameMiddlewares()
}

// timedOutAfterFailure reports whether a timeout middleware has interrupted the retry of a failed run, as it can if it
// wraps a retry middleware. That can happen in every delivery, so the earlier failure must count, or the message would
// never run out of attempts.
func (t *tryResult) timedOutAfterFailure() bool {
	calls := t.verdict.Calls
	return calls.Failed && errors.Is(calls.LastErr, context.DeadlineExceeded) && !t.isCanceled
}

// blameMiddlewares makes the returned error count as an attempt, even if it looks transient. It leaves the error
// unchanged if a stage of the library has caused it.
func (t *tryResult) blameMiddlewares() error {
	if !inbox.Transient(t.returned) {
		return t.returned
	}

	// The application's middlewares can include a stage of the library, such as middleware.Leased. Its transient error
	// has not passed insideMiddlewares, so it lacks the mark of MarkAsLibraryError, and only the verdict shows its
	// origin.
	if t.verdict.FailedInside && inbox.Transient(t.verdict.Cause) {
		return t.returned
	}

	return CountAsAttemptUnlessLibraryError(t.returned)
}

// mayOpenCircuitBreaker reports whether the last run has failed in a way that can open a circuit breaker, although it
// says nothing about other messages. The breaker's next rejections then do not count; see [Outages].
func (t *tryResult) mayOpenCircuitBreaker() bool {
	runErr := t.verdict.Calls.LastErr
	if t.verdict.Calls.EndedIgnored() || t.timedOutAfterFailure() {
		return false
	}

	// Watermill's Timeout leaves a canceled context on the message, which interrupts a retry although the delivery is
	// not canceled. That is no outage, and it can recur indefinitely.
	if !t.isCanceled && errors.Is(runErr, context.Canceled) {
		return false
	}

	// Skipped duplicates and conflicts can open a circuit breaker, as an outage can.
	return isInterruption(runErr) || t.isConflict || errors.Is(runErr, errCompensated)
}

// isInterruption reports whether a run ended in an outage, a wait for the pool or a canceled delivery. [ErrNacked] also
// matches inbox.ErrInterrupted, but is excluded: it means that the application has asked for a redelivery.
func isInterruption(err error) bool {
	if !inbox.Transient(err) || errors.Is(err, ErrNacked) {
		return false
	}
	return errors.Is(err, inbox.ErrInterrupted) || errors.Is(err, inbox.ErrStore)
}

// mayBeCircuitBreakerError reports whether err is a rejection by Watermill's CircuitBreaker, or the timeout that
// Watermill's Retry returns in its place.
func mayBeCircuitBreakerError(err error) bool {
	return errors.Is(err, gobreaker.ErrOpenState) || errors.Is(err, gobreaker.ErrTooManyRequests) ||
		err == context.DeadlineExceeded //nolint:errorlint // a wrapped timeout is a middleware's own failure
}

// ErrorOfCanceledDelivery returns the error of a delivery that is canceled, and has failed with err. If the handler has
// used up its own time limit, the result counts as an attempt. Any other cancellation becomes [inbox.ErrInterrupted],
// which does not count. d may be nil.
func ErrorOfCanceledDelivery(d *delivery.Delivery, err error) error {
	if d.ExceededHandleTimeout() {
		return fmt.Errorf("the delivery exceeded the HandleTimeout of the inbox subscriber: %w", err)
	}
	if d.FailedAfterFullAckDeadline() {
		return fmt.Errorf("%w: %w", delivery.ErrAckDeadline, err)
	}
	return fmt.Errorf("%w: %w", inbox.ErrInterrupted, err)
}

// CountAsAttempt makes err count as an attempt, even if it resembles a transient error of the library's stages, a
// failure of the unit of work's own transaction, or a shutdown. Any other error already counts, and is returned
// unchanged.
func CountAsAttempt(err error) error {
	if err == nil {
		return nil
	}

	resemblesLibraryError := inbox.Transient(err) || isOpError(err) || IsBareCancel(err)
	if !resemblesLibraryError {
		return err
	}

	// throttle.Intake runs as a handler, but this error is the library's own request to try again later.
	if errors.Is(err, delivery.ErrLastAttemptUnfinished) {
		return err
	}

	// The application can get ErrPaused from the stages of another consumer. The pause stages would take it for a pause
	// of this consumer, so keep only its text.
	if errors.Is(err, delivery.ErrPaused) {
		err = fmt.Errorf("%w: %s", inbox.ErrInterrupted, err.Error())
	}

	return applicationError{error: err}
}

// applicationError is the mark of [CountAsAttempt]. It wraps an error that the application's code has returned.
type applicationError struct{ error }

func (b applicationError) Unwrap() error { return b.error }

// CountsAsAttempt makes [inbox.Transient] ignore the wrapped error.
func (applicationError) CountsAsAttempt() {}

// isOpError reports whether err comes from an operation of a unit of work, such as beginning or committing.
func isOpError(err error) bool {
	var op *uow.OpError
	return errors.As(err, &op)
}

// IsApplicationError reports whether [CountAsAttempt] has marked an error in err's chain. It is false for the
// application's ordinary errors, which need no mark. The unit of work uses it to tell a failure of its own transaction,
// which can mean an outage, from the same error of a call that the handler has made.
func IsApplicationError(err error) bool { return errors.As(err, new(applicationError)) }

// MarkAsLibraryError marks a transient error as coming from one of the library's stages. The error can then pass
// through the application's middlewares without [CountAsAttemptUnlessLibraryError] making it count as an attempt. Any
// other error is returned unchanged.
func MarkAsLibraryError(err error) error {
	if err == nil || !inbox.Transient(err) {
		return err
	}
	return libraryError{error: err}
}

// libraryError is the mark of [MarkAsLibraryError]. It wraps a transient error of one of the library's stages.
type libraryError struct{ error }

func (e libraryError) Unwrap() error { return e.error }

// CountAsAttemptUnlessLibraryError is like [CountAsAttempt], but leaves an error unchanged if [MarkAsLibraryError] has
// marked it. Use it where an error can come from either the application or an inner stage of the library.
func CountAsAttemptUnlessLibraryError(err error) error {
	if err == nil || errors.As(err, new(libraryError)) {
		return err
	}
	return CountAsAttempt(err)
}

// IsBareCancel reports whether err is [context.Canceled] itself, without a wrapper. Watermill's Retry returns that at
// shutdown, so middleware.ShouldDeadLetter does not treat it as a failure.
func IsBareCancel(err error) bool {
	return err == context.Canceled //nolint:errorlint // a wrapped error comes from other code
}
