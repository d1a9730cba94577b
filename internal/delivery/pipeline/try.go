package pipeline

import (
	"github.com/ThreeDotsLabs/watermill/message"
	wm "github.com/ThreeDotsLabs/watermill/message/router/middleware"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
)

// guardTry turns each way in which a try can fail into an error that can be logged and stored: a message that must not
// reach the application's middlewares, a panic, or a returned error. The retry and dead-letter stages treat all of them
// like a handler's error.
func (s Stages) guardTry(next message.HandlerFunc) message.HandlerFunc {
	next = wm.Recoverer(next)

	return func(msg *message.Message) ([]*message.Message, error) {
		if err := s.checkMessage(msg); err != nil {
			return nil, ShortenError(err)
		}

		ctx := msg.Context()
		produced, err := next(msg)
		msg.SetContext(ctx) // a panic can keep a middleware from restoring the context

		return produced, ShortenError(err)
	}
}

// checkMessage returns an error for a message that is unreadable, or that has already committed without a publisher.
func (s *Stages) checkMessage(msg *message.Message) error {
	if s.CheckReadable != nil {
		if err := s.CheckReadable(msg); err != nil {
			return err
		}
	}

	if s.Unpublishable != nil && s.Unpublishable.hasCommitted(delivery.FromContext(msg.Context())) {
		return errCommittedWithoutPublisher
	}

	return nil
}

// ShortErrorLength limits the text of an error, because Google Cloud Pub/Sub limits an attribute to 1,024 bytes.
const ShortErrorLength = 1024 - len("…")

// ShortenError returns err with a truncated text that is valid UTF-8. It returns nil if err is nil.
func ShortenError(err error) error {
	if err == nil {
		return nil
	}
	return shortError{err}
}

type shortError struct{ error }

func (e shortError) Error() string { return inbox.Clean(e.error.Error(), ShortErrorLength) }
func (e shortError) Unwrap() error { return e.error }
