package inbox

import (
	"errors"
	"slices"
)

// Transient errors, which are not caused by the message. If the library reports one for a delivery,
// it does not count as a failed attempt, and the message is redelivered. If a handler returns one, it
// counts like any other error. See [Transient].
var (
	// ErrInFlight is returned while another delivery of the message is being handled.
	ErrInFlight = errors.New("inbox: another delivery of this message is being handled")
	// ErrInterrupted is returned when a delivery is abandoned without counting as a failure, for
	// example because its context is canceled or the router closes.
	ErrInterrupted = errors.New("inbox: handling was interrupted")
	// ErrStore is returned when the inbox could not be read or written. Usually the handler has not
	// run. With middleware.Leased, which runs the handler outside a transaction, the error can also
	// mean that the handler has run but the message could not be marked as processed.
	ErrStore = errors.New("inbox: the inbox could not be read or written")
	// ErrPhantom is returned for a delivery that has no ID, payload or metadata. An AMQP channel
	// can produce such an empty delivery while it closes, although no message was sent.
	ErrPhantom = errors.New("inbox: the delivery is empty: it has no ID, payload or metadata")
)

// Errors for an invalid [Key]. Retrying cannot fix them.
var (
	// ErrNoMessageID is returned for a message without an ID. Producers that do not use Watermill
	// often send such messages.
	ErrNoMessageID = errors.New("inbox: the message has no ID")
	// ErrInvalidMessageID is returned for a message ID that cannot be stored; see [TextFault].
	ErrInvalidMessageID = errors.New("inbox: the message ID is invalid")
	// ErrInvalidKey is returned for an empty consumer, and for a consumer, tenant or idempotency
	// key that cannot be stored.
	ErrInvalidKey = errors.New("inbox: the key is invalid")
)

// Transient reports whether err is a temporary condition that the message did not cause:
// [ErrInFlight], [ErrLeaseLost], [ErrInterrupted], [ErrStore] or [ErrPhantom].
//
// It returns false for such an error once a handler or an application's middleware has returned it to
// the library, although [errors.Is] still matches. The error then describes a call that the application
// has made, such as Erase, and not the delivery.
func Transient(err error) bool {
	matches := errors.Is(err, ErrInFlight) ||
		errors.Is(err, ErrLeaseLost) ||
		errors.Is(err, ErrInterrupted) ||
		errors.Is(err, ErrStore) ||
		errors.Is(err, ErrPhantom)
	if !matches {
		return false
	}
	if !errors.As(err, new(applicationError)) {
		return true
	}

	// A part of the error's tree comes from the application. The error is transient only if a match lies outside
	// that part. errors.Is cannot skip a part of the tree, so descend one level at a time, and stop at the
	// application's error.
	switch e := err.(type) { //nolint:errorlint // searches the tree outside the application's errors
	case applicationError:
		return false
	case interface{ Unwrap() error }:
		return Transient(e.Unwrap())
	case interface{ Unwrap() []error }:
		return slices.ContainsFunc(e.Unwrap(), Transient)
	}

	return false
}

// applicationError marks an error that a handler or an application's middleware has returned. Package
// internal/delivery/pipeline wraps such errors in a type with this method. Without the mark, a handler that
// returned ErrInFlight from one of its own calls would be redelivered without ever using up an attempt.
type applicationError interface{ CountsAsAttempt() }
