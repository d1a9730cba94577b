package middleware

import (
	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
)

// reported wraps next, the middleware that commits the handler's work, and records its result in
// the [delivery.Delivery]. Outer middlewares can then tell whether the work was committed, even if
// an application's middleware replaces or drops the error.
func reported(next message.HandlerFunc) message.HandlerFunc {
	return func(msg *message.Message) (produced []*message.Message, err error) {
		d := delivery.Of(msg)
		if d == nil {
			return next(msg)
		}
		if err := canceledRerun(msg); err != nil {
			return nil, err
		}
		d.Report(delivery.Unknown, nil)
		err = errUnfinished
		defer func() { d.Leave(err) }()
		return next(msg)
	}
}

// canceledRerun returns the error of the previous run if an application's middleware reruns a failed
// handler with a canceled context, as Watermill's Retry does around Timeout. Reporting that rerun as
// an interruption would hide the failure, and the message would be redelivered indefinitely.
func canceledRerun(msg *message.Message) error {
	if msg.Context().Err() == nil {
		return nil
	}
	if d := delivery.Of(msg); d != nil && d.FailedInside() {
		_, cause := d.Outcome()
		return cause
	}
	return nil
}
