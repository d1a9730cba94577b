package single

import (
	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/pipeline"
	"github.com/watermill-inbox/watermill-inbox/internal/stage/failure"
)

// The application's middlewares can replace or drop an error on its way to the outer stages. The inner stages
// therefore also record their outcome in the [delivery.Delivery], with the functions in this file.

// ReportingResult wraps next, the stage that commits the handler's work, and records its result in the
// [delivery.Delivery]. Outer middlewares can then tell whether the work was committed, even if an application's
// middleware replaces or drops the error.
func ReportingResult(next message.HandlerFunc) message.HandlerFunc {
	return func(msg *message.Message) (produced []*message.Message, err error) {
		d := delivery.OfMessage(msg)

		// The stage is used without the outer stages, so nothing would read the result.
		if d == nil {
			return RunUnacked(msg, next)
		}

		if err := earlierErrorIfCanceled(msg); err != nil {
			return nil, err
		}

		run := d.EnterUnit(msg)
		err = failure.ErrDidNotReturn // remains if next panics
		defer func() { err = leaveUnit(d, run, err) }()

		return RunUnacked(msg, next)
	}
}

// leaveUnit records the end of run, and returns the error that the application's middlewares receive.
func leaveUnit(d *delivery.Delivery, run *delivery.Run, err error) error {
	if failure.IsIgnored(err) {
		d.LeaveUnitIgnored(run)
		return nil
	}

	d.LeaveUnit(run, err)
	return err
}

// RunUnacked calls next with a message that is not acked yet. A middleware such as Watermill's InstantAck, or an earlier
// run, may have acked msg. The handler's Nack would then have no effect, and its unfinished work would commit.
func RunUnacked(msg *message.Message, next message.HandlerFunc) ([]*message.Message, error) {
	if delivery.IsAcked(msg) {
		return pipeline.RunWithCopy(msg, next)
	}
	return next(msg)
}

// earlierErrorIfCanceled returns the error of the previous run if that run has failed and the context of msg is
// canceled.
//
// This happens if the application places Watermill's Retry around its Timeout. The handler fails, Timeout leaves a
// canceled context in the message, and Retry runs the inner stages again with it. They would report an interruption,
// which counts as no attempt and replaces the real failure. The message would be redelivered indefinitely.
func earlierErrorIfCanceled(msg *message.Message) error {
	if msg.Context().Err() == nil {
		return nil
	}
	if previous := delivery.OfMessage(msg).Verdict(); previous.FailedInside {
		return previous.Cause
	}
	return nil
}
