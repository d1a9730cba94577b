package middleware

import (
	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/internal/stage/attempts"
	"github.com/watermill-inbox/watermill-inbox/internal/stage/failure"
	"github.com/watermill-inbox/watermill-inbox/internal/stage/inboxkey"
)

// DeadLetter returns a middleware that publishes a failed message to a dead-letter topic and acks
// the delivery. It is Watermill's poison queue, filtered by [ShouldDeadLetter], plus a log line
// that identifies the message.
//
// Place it outside [Interrupted] and [Retry]. Place it inside [Attempts], which counts the failure
// if the message cannot be published.
//
// DeadLetter returns an error if topic is empty.
func DeadLetter(publisher message.Publisher, topic string, cfg InboxConfig) (message.HandlerMiddleware, error) {
	deadLetter, err := attempts.DeadLetter(publisher, topic, inboxkey.Config(cfg))
	if err != nil {
		return nil, err
	}

	// The error's text becomes a header of the dead letter, and a broker rejects one that is too long.
	return func(next message.HandlerFunc) message.HandlerFunc { return deadLetter(failure.ShortErrors(next)) }, nil
}
