package outboxstore

import (
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
)

// Metadata keys of Watermill's delay package: the due time, with one-second precision, and the
// duration of the delay.
const (
	delayedUntil = "_watermill_delayed_until"
	delayedFor   = "_watermill_delayed_for"
)

// dueAt returns DueAt if it is set, and otherwise the due time set by Watermill's delay package.
//
// The delay metadata is published with the message. By then its time has passed, so neither a
// Pub/Sub that supports delays nor this outbox delays the message a second time.
func (e *Envelope) dueAt() time.Time {
	if !e.DueAt.IsZero() || e.Message == nil {
		return e.DueAt
	}
	return delayed(e.Message)
}

func delayed(msg *message.Message) time.Time {
	text, said := msg.Metadata[delayedUntil]
	if !said {
		return time.Time{}
	}
	until, err := time.Parse(time.RFC3339, text)
	now := time.Now()
	if err != nil || until.Year() > 9999 || !until.Add(time.Second).After(now) {
		return time.Time{}
	}
	// Recover sub-second precision.
	if pause, err := time.ParseDuration(msg.Metadata[delayedFor]); err == nil {
		if exact := now.Add(pause); exact.After(until) && exact.Before(until.Add(time.Second)) {
			return exact
		}
	}
	return until
}
