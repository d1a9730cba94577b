package pipeline

import (
	"fmt"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
)

// ErrPassAgain makes [Stages.Retry] repeat a try immediately, without counting it. It differs from
// [delivery.ErrRolledBack], so that a retry stage among the application's middlewares does not repeat only the inner ones.
var ErrPassAgain = fmt.Errorf("%w after the rollback of a shared transaction", inbox.ErrInterrupted)

// passAgainAfterRollback runs directly outside the application's middlewares. It returns [ErrPassAgain] if their last
// call has ended with [delivery.ErrRolledBack], even if they have replaced or dropped that error.
func passAgainAfterRollback(next message.HandlerFunc) message.HandlerFunc {
	return func(msg *message.Message) ([]*message.Message, error) {
		d := delivery.FromContext(msg.Context())
		if d == nil {
			return next(msg)
		}

		if ended := d.BeginPass(); ended != nil {
			defer close(ended)
		}

		produced, err := next(msg)
		if d.IsEndingPass() {
			return nil, ErrPassAgain
		}
		return produced, err
	}
}
