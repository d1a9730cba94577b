package failure

import (
	"errors"
	"time"

	"github.com/cenkalti/backoff/v5"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
)

// Permanent marks err as an error that no retry can fix. The result has the text of err, and wraps it.
// Permanent(nil) returns nil.
func Permanent(err error) error {
	if err == nil {
		return nil
	}

	// Watermill's Retry would drop the mark that is added below if it found a backoff.PermanentError inside.
	if _, ok := errors.AsType[*backoff.PermanentError](err); ok {
		err = hiddenPermanentError{err}
	}
	return permanentError{err}
}

// IsPermanent reports whether err, or an error that it wraps, was marked by [Permanent] or
// [backoff.Permanent].
func IsPermanent(err error) bool {
	var own permanentError
	var foreign *backoff.PermanentError
	return errors.As(err, &own) || errors.As(err, &foreign)
}

// permanentError is the mark that [Permanent] adds.
type permanentError struct{ error }

func (p permanentError) Unwrap() error { return p.error }

// hiddenPermanentError hides a backoff.PermanentError from errors.As. Watermill's Retry would otherwise return
// only the error inside it and drop all wrappers around it.
type hiddenPermanentError struct{ error }

// Is and As replace an Unwrap method, through which errors.As would find the hidden error. They pass on every query
// except the one for a backoff.PermanentError.
func (u hiddenPermanentError) Is(target error) bool { return errors.Is(u.error, target) }

func (u hiddenPermanentError) As(target any) bool {
	_, seeksPermanent := target.(**backoff.PermanentError)
	return !seeksPermanent && errors.As(u.error, target)
}

// RetryAfter returns the retry delay that err requests through a [delivery.RetryRequest] or a
// [backoff.RetryAfterError], or 0 if it requests none.
func RetryAfter(err error) time.Duration {
	if asked, ok := errors.AsType[*backoff.RetryAfterError](err); ok {
		return asked.Duration
	}
	return 0
}

// ErrNotDispatched ends a run in which the processor has found no handler. It is no failure, and the application's
// middlewares do not see it; see single.ReportingResult.
var ErrNotDispatched = errors.New("cqrs has no handler for the message")

// IsIgnored reports whether a run has ended with [ErrNotDispatched]. A run that was also interrupted does not count,
// because its message is delivered again.
func IsIgnored(err error) bool {
	return errors.Is(err, ErrNotDispatched) && !inbox.Transient(err)
}

// IsPaused reports whether the handler was not started because its consumer is paused.
func IsPaused(err error) bool { return err != nil && errors.Is(err, delivery.ErrPaused) }

// ErrDidNotReturn is the result of a handler that panicked or called runtime.Goexit.
var ErrDidNotReturn = errors.New("the handler panicked")

// invalidKeyError wraps the validation error for a delivered message whose ID is missing, or whose ID
// or idempotency key is invalid. No retry can fix that. The same error without the wrapper, as a
// handler may return for an outgoing message, is retried as usual.
type invalidKeyError struct{ error }

func (u invalidKeyError) Unwrap() error { return u.error }

// InvalidKey marks err as the validation error of a delivered message's key; see [IsInvalidMessage].
func InvalidKey(err error) error { return invalidKeyError{err} }

// IsInvalidMessage reports whether err says that the delivered message has an invalid key or cannot be decoded.
func IsInvalidMessage(err error) bool {
	var key invalidKeyError
	var message delivery.UnreadableError
	return errors.As(err, &key) || errors.As(err, &message)
}

// ErrRenewalOutage accompanies an [inbox.ErrLeaseLost] whose cause was an unavailable database. The attempts stage makes a
// message back off if it keeps losing its lease, but ignores these losses, which say nothing about the message.
var ErrRenewalOutage = errors.New("the database was unavailable")

// unusableTxError marks a delivery whose handler has made the joined transaction unusable, for example by
// rolling it back. The redelivery waits for a backoff.
type unusableTxError struct{ error }

func (e unusableTxError) Unwrap() error { return e.error }

// UnusableTx marks err as the error of a handler that has made its joined transaction unusable.
func UnusableTx(err error) error { return unusableTxError{err} }

// IsUnusableTx reports whether err has the mark of [UnusableTx].
func IsUnusableTx(err error) bool { return errors.As(err, new(unusableTxError)) }
