package pipeline

import (
	"context"
	"errors"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
)

// errCommandFailed rolls back the savepoint of a command. It does not leave rollBackFailedCommand.
var errCommandFailed = errors.New("the command failed and its handler published an error reply")

// rollBackFailedCommand supports AckCommandErrors of Watermill's package requestreply, which turns a handler's error
// into a reply and returns nil. The failed handler's writes would then commit. This stage rolls them back, and lets
// only the inbox row and the reply commit.
func (s Stages) rollBackFailedCommand(next message.HandlerFunc) message.HandlerFunc {
	return func(msg *message.Message) (produced []*message.Message, err error) {
		if !delivery.ExpectsReply(msg) {
			return next(msg)
		}

		// An error reply is buffered instead of being inserted, because the rollback of the savepoint would remove it
		// too.
		ctx, replies := delivery.WithErrorReplies(msg.Context())

		// ctx already has the delivery's transaction, so Do runs the handler in a savepoint.
		err = s.Work.Do(ctx, func(savepoint context.Context) error {
			msg.SetContext(savepoint)
			produced, err = next(msg)
			if err != nil {
				return err
			}
			if replies.Any() {
				return errCommandFailed
			}
			return nil
		})
		msg.SetContext(ctx) // the savepoint has ended, so the outer stages must not use its context

		if errors.Is(err, errCommandFailed) {
			return nil, replies.InsertInto(ctx, s.Replies)
		}

		return produced, err
	}
}
