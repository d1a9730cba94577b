package pipeline

import (
	"context"
	"errors"
	"fmt"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// This file decides whose error a failure is. A transient error (see [inbox.Transient]) does not count as an attempt,
// and only the library's stages may report one. But the application can get the same errors from its own calls, for
// example inbox.ErrInFlight from Erase. If those did not count, the message could be retried indefinitely.
//
// Two wrappers keep the cases apart. CountAsAttempt marks an error as the application's, so that it counts.
// MarkAsLibraryError marks an error as the library's, so that it stays transient after it has passed through the
// application's middlewares.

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

// MapError returns a middleware that passes every error through f.
func MapError(f func(error) error) message.HandlerMiddleware {
	return func(next message.HandlerFunc) message.HandlerFunc {
		return func(msg *message.Message) ([]*message.Message, error) {
			produced, err := next(msg)
			if err != nil {
				err = f(err)
			}
			return produced, err
		}
	}
}
