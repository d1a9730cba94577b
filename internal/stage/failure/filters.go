package failure

import (
	"errors"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/pipeline"
)

// ShouldRetry reports whether an immediate retry can fix err. It cannot fix a transient error, which needs a
// redelivery, nor a [Permanent] error, an invalid message or an expired ack deadline.
func ShouldRetry(err error) bool {
	if inbox.Transient(err) {
		return false
	}

	cannotBeFixed := IsInvalidMessage(err) || IsPermanent(err) || errors.Is(err, delivery.ErrAckDeadline)
	return !cannotBeFixed
}

// ShouldDeadLetter is [BlamesMessage] for a poison queue that can run without [Interrupted]. It also rejects an
// unwrapped context.Canceled, which Watermill's Retry returns at shutdown.
func ShouldDeadLetter(err error) bool { return BlamesMessage(err) && !pipeline.IsBareCancel(err) }

// BlamesMessage reports whether a message that has failed with err belongs in a dead-letter topic. It does not
// after a transient error, or after its ack deadline, when the broker redelivers it anyway.
//
// [Interrupted] has already made the errors of a canceled delivery transient, so any other cancellation is a real
// failure.
func BlamesMessage(err error) bool {
	return !inbox.Transient(err) && !errors.Is(err, delivery.ErrAckDeadline)
}
