package logline

import (
	"errors"

	"github.com/ThreeDotsLabs/watermill"
	wmessage "github.com/ThreeDotsLabs/watermill/message"
)

// Watermill's router logs every failed delivery. This file keeps those lines from repeating the library's own
// line, and summarizes them during an outage.

// MarkLogged marks an error whose delivery has already been logged as failed. If it reaches Watermill's
// router, the router's own line is logged at debug level.
func MarkLogged(err error) error { return loggedError{error: err} }

// loggedError wraps an error that the library has already logged; see [MarkLogged].
type loggedError struct{ error }

func (l loggedError) Unwrap() error { return l.error }

// logFailedDelivery takes over the lines that Watermill's router logs for each failed delivery, which it recognizes
// by their text. A line that only repeats another is written at debug level. The others are written as errors, and
// are summarized if they recur. For any other message, logFailedDelivery writes nothing and returns false.
func logFailedDelivery(logger watermill.LoggerAdapter, message string, err error, fields watermill.LogFields) bool {
	var repeatsAnotherLine bool
	switch message {
	case "Handler returned error", "Cannot publish messages":
		// The library has logged this failure itself if the error comes from MarkLogged.
		repeatsAnotherLine = errors.As(err, new(loggedError))
	case "Publishing produced messages failed":
		// Watermill logs "Cannot publish messages" for a failed publish, and then this line for the same error. If the
		// handler returned messages but has no publisher, Watermill logs only this line.
		repeatsAnotherLine = !errors.Is(err, wmessage.ErrOutputInNoPublisherHandler)
	default:
		return false
	}

	if repeatsAnotherLine {
		logAsDebug(logger, message, err, fields)
	} else {
		logRepeating(logger, message, err, fields)
	}

	return true
}
