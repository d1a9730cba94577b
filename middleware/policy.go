package middleware

import (
	"errors"
	"math/rand/v2"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/ThreeDotsLabs/watermill/message/router/middleware"
	"github.com/cenkalti/backoff/v5"

	"github.com/watermill-inbox/watermill-inbox/inbox"
)

// What happens after a failure is decided here, by its error and by how many deliveries of the message have failed. [Retry] asks before it tries the
// handler again in this process, [DeadLetter] and [Attempts] ask once the delivery has failed. What an
// application calls permanent, by [RetryConfig] and router.Retry, [Retry] marks as [Permanent] does.

// ShouldRetry is for Watermill's Retry: an error that is not the message's fault goes back to the
// broker, one that no retry can fix goes straight to the dead-letter path.
func ShouldRetry(params middleware.RetryParams) bool {
	return !inbox.Transient(params.Err) && !unusable(params.Err) && !IsPermanent(params.Err)
}

// ShouldDeadLetter is for Watermill's PoisonQueueWithFilter: only errors that are the message's
// fault qualify.
func ShouldDeadLetter(err error) bool { return !inbox.Transient(err) }

// Permanent marks err, unless nil, as one that no further try can fix: the message is not tried
// again, but goes to the dead-letter path at once. Its text and identity stay.
func Permanent(err error) error {
	if err == nil {
		return nil
	}
	var foreign *backoff.PermanentError
	if errors.As(err, &foreign) {
		err = unwrapped{err}
	}
	return permanentError{err}
}

// IsPermanent reports whether err, or an error that it wraps, was marked by [Permanent], or by that of package backoff.
func IsPermanent(err error) bool {
	var own permanentError
	var foreign *backoff.PermanentError
	return errors.As(err, &own) || errors.As(err, &foreign)
}

type permanentError struct{ error }

func (p permanentError) Unwrap() error { return p.error }

// unwrapped keeps the mark of package backoff out of sight: Watermill's Retry would return what is inside of it, and nothing of what
// is around.
type unwrapped struct{ error }

func (u unwrapped) Is(target error) bool { return errors.Is(u.error, target) }
func (u unwrapped) As(target any) bool {
	_, mark := target.(**backoff.PermanentError)
	return !mark && errors.As(u.error, target)
}

// RetryPolicy says how a message goes on whose delivery has failed. The zero value is the behaviour without one.
type RetryPolicy struct {
	// MaxAttempts is the number of failed deliveries at which the message is dead. Default: one more than there are
	// Pauses, or without any [AttemptsConfig.Max]; negative: never.
	MaxAttempts int
	// CountBeforeStart is as in [AttemptsConfig].
	CountBeforeStart bool
	// Pauses lie between the failed deliveries, 20 % more or less each; the last one repeats. Default: none.
	Pauses []time.Duration
	// Longest bounds the pauses that errors ask for. Default: none, they are not listened to.
	Longest time.Duration
	// Aside lets the message wait in the inbox during a pause, and acknowledges its delivery. It needs a [Postponer], and a
	// subscriber that delivers what waits in the consumer's inbox, as [Chain] shows. Default: the delivery is held, and nacked after the pause.
	Aside bool
	// Hold is how long a delivery may be held at a time. After that it is nacked, and the rest of the pause is that of its next one.
	// Default: 20 s.
	Hold time.Duration
	// OrderingKey, unless empty, lets later messages of that key wait behind one that waits in the inbox.
	OrderingKey string
	// Crowded, when it is closed, says that other deliveries wait for the one that is held: the message waits in the inbox from
	// then on. Default: none, it never does.
	Crowded <-chan struct{}
	// Ending, when it is closed, ends the time for which deliveries are held. Default: the delivery's context alone does.
	Ending <-chan struct{}
}

// dead reports whether a message is, after so many failed deliveries.
func (p RetryPolicy) dead(attempts int, cause error) bool {
	return IsPermanent(cause) || p.MaxAttempts > 0 && attempts >= p.MaxAttempts
}

// pause is the time until the next try. The error may know better, as that of a remote service does that asks for patience.
func (p RetryPolicy) pause(attempts int, cause error) time.Duration {
	if p.dead(attempts, cause) {
		return 0
	}
	if after := min(RetryAfter(cause), p.Longest); after > 0 {
		return after + rand.N(after/5+1)
	}
	if len(p.Pauses) == 0 {
		return 0
	}
	pause := p.Pauses[min(attempts, len(p.Pauses))-1]
	return pause - pause/5 + rand.N(pause/5*2+1)
}

// grace is how long after its first failure a message can ask for a pause without using up an attempt. It is the length
// of the backoff schedule, so short requested pauses cannot shorten the message's life. An explicit MaxAttempts counts every failure.
func (p RetryPolicy) grace() (total time.Duration) {
	if p.MaxAttempts != 0 || p.Longest <= 0 {
		return 0
	}
	for _, pause := range p.Pauses {
		total += pause
	}
	return total
}

// unstoredPause is the backoff of a message that should be dead but could not be stored.
func (p RetryPolicy) unstoredPause(attempts int) time.Duration {
	if len(p.Pauses) > 0 {
		return p.Pauses[min(max(attempts, 1), len(p.Pauses))-1]
	}
	const maxDoublings = 8
	return time.Second << min(max(0, attempts-max(1, p.MaxAttempts)), maxDoublings)
}

// RetryAfter gives the pause that err asks for, by that of package backoff, or 0.
func RetryAfter(err error) time.Duration {
	var asked *backoff.RetryAfterError
	if errors.As(err, &asked) {
		return asked.Duration
	}
	return 0
}

// ShortErrors cuts the text of errors to 1 KiB of valid UTF-8, because logs show it and the
// dead-letter path puts it into a header of the message. The error's identity stays.
func ShortErrors(next message.HandlerFunc) message.HandlerFunc {
	return func(msg *message.Message) ([]*message.Message, error) {
		produced, err := next(msg)
		if err != nil {
			err = shortError{err}
		}
		return produced, err
	}
}

const shortErrorLength = 1024

type shortError struct{ error }

func (e shortError) Error() string { return inbox.Clean(e.error.Error(), shortErrorLength) }
func (e shortError) Unwrap() error { return e.error }
