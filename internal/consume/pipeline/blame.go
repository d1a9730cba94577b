package pipeline

import (
	"context"
	"errors"
	"fmt"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/consume/delivery"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// Only the library's stages may decide that a failure does not count as an attempt. The application
// can get the same errors from its own calls, for example inbox.ErrInFlight from Erase. This file
// separates the two wherever an error leaves the application's code.

// Blame makes err count as an attempt, even if it resembles an error of the library's stages or a shutdown.
func Blame(err error) error {
	if err == nil {
		return nil
	}

	resemblesLibraryError := inbox.Transient(err) || isOpError(err) || IsBareCancel(err)
	if !resemblesLibraryError {
		return err
	}

	if errors.Is(err, delivery.ErrReturning) { // an intake is a handler, but belongs to the library
		return err
	}

	if errors.Is(err, delivery.ErrPaused) { // the pause of another consumer must not stop this delivery
		err = fmt.Errorf("%w: %s", inbox.ErrInterrupted, err.Error())
	}

	return blamedError{error: err}
}

// blamedError wraps an error that has left the application's code.
type blamedError struct{ error }

func (b blamedError) Unwrap() error { return b.error }

// CountsAsAttempt makes [inbox.Transient] ignore the wrapped error.
func (blamedError) CountsAsAttempt() {}

func isOpError(err error) bool {
	var op *uow.OpError
	return errors.As(err, &op)
}

// Blamed reports whether err contains a result of [Blame].
func Blamed(err error) bool { return errors.As(err, new(blamedError)) }

// Excuse marks a transient error of a library's stage, so that [BlameUnexcused] recognizes it after it
// has passed through other code.
func Excuse(err error) error {
	if err == nil || !inbox.Transient(err) {
		return err
	}
	return excusedError{error: err}
}

// excusedError wraps a transient error of a library's stage.
type excusedError struct{ error }

func (e excusedError) Unwrap() error { return e.error }

// BlameUnexcused is [Blame] for an error that may come from a library's stage; see [Excuse].
func BlameUnexcused(err error) error {
	if err == nil || errors.As(err, new(excusedError)) {
		return err
	}
	return Blame(err)
}

// IsBareCancel reports whether err is [context.Canceled] itself, which Watermill's Retry returns at shutdown.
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
