package middleware

import (
	"context"
	"fmt"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
)

// reported wraps a layer that commits the handler's work, and reports the outcome to the layers outside.
// The application's middlewares in between can replace or drop the error.
func reported(next message.HandlerFunc) message.HandlerFunc {
	return func(msg *message.Message) (produced []*message.Message, err error) {
		d := delivery.Of(msg)
		if d == nil {
			return next(msg)
		}
		d.Arrive()
		err = errUnfinished
		defer func() { d.Leave(err) }()
		return next(msg)
	}
}

// errFreshPass unwinds the application's middlewares before the handler is rerun. See delivery.Delivery.RequestPass.
var errFreshPass = fmt.Errorf("%w: the transaction was rolled back, and the message is retried immediately", inbox.ErrInterrupted)

// runTry runs one try of a delivery. Each pass through the application's middlewares starts with the original message.
func runTry(ctx context.Context, msg *message.Message, original delivery.Snapshot, next message.HandlerFunc) (produced []*message.Message, err error) {
	msg.SetContext(ctx) // the previous try may have left a canceled context
	original.Restore(msg)
	d := delivery.Of(msg)
	if d == nil {
		return next(msg)
	}
	var spent delivery.Budget
	for again := true; again; {
		d.StartPass(msg, spent)
		produced, err = next(msg)
		if spent, again = d.Pass(); again {
			msg.SetContext(ctx)
			original.Restore(msg)
		}
	}
	if err != nil {
		d.Report(delivery.Failed, err)
	}
	return produced, err
}
