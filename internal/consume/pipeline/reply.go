package pipeline

import (
	"context"
	"errors"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/internal/consume/delivery"
)

// errCommandFailed rolls back the savepoint of a command. It does not leave rollBackFailedCommand.
var errCommandFailed = errors.New("the command failed and its handler published an error reply")

// rollBackFailedCommand supports AckCommandErrors of Watermill's package requestreply, which turns
// a handler's error into a reply and returns nil. The handler's writes are rolled back. The inbox
// row and the reply are committed.
func (s Stages) rollBackFailedCommand(next message.HandlerFunc) message.HandlerFunc {
	return func(msg *message.Message) (produced []*message.Message, err error) {
		if !delivery.ExpectsReply(msg) {
			return next(msg)
		}

		// An error reply is buffered instead of being inserted, because the rollback of the savepoint would remove it
		// too.
		ctx, replies := delivery.WithErrorReplies(msg.Context())
		succeeded := false

		err = s.Work.Do(ctx, func(savepoint context.Context) error {
			msg.SetContext(savepoint)
			produced, err = next(msg)
			if err != nil {
				return err
			}
			if replies.Any() {
				return errCommandFailed
			}

			succeeded = true
			return nil
		})
		msg.SetContext(ctx)

		if errors.Is(err, errCommandFailed) {
			return nil, replies.Stage(ctx, s.Replies)
		}

		// If the handler has succeeded, any error comes from ending its savepoint.
		if succeeded {
			err = AfterSuccess(err)
		}

		return produced, err
	}
}
