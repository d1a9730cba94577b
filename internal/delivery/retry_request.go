package delivery

import (
	"time"

	"github.com/cenkalti/backoff/v5"
)

// A RetryRequest is the error of middleware.RetryIn and middleware.PauseFor. If an error wraps several, the outermost
// one applies.
type RetryRequest struct {
	Err   error
	Delay time.Duration
	// PausesConsumer is set if the consumer's other messages should wait too.
	PausesConsumer bool
}

func (r RetryRequest) Error() string { return r.Err.Error() }
func (r RetryRequest) Unwrap() error { return r.Err }

// As makes r match a backoff.RetryAfterError, from which both the stages and Watermill's Retry read the delay.
func (r RetryRequest) As(target any) bool {
	retryAfter, ok := target.(**backoff.RetryAfterError)
	if ok {
		*retryAfter = &backoff.RetryAfterError{Duration: r.Delay}
	}
	return ok
}
