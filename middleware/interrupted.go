package middleware

import (
	"context"
	"errors"
	"fmt"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
)

// errNacked is the error of a handler that has nacked its message itself and returned nil. The message comes
// again, so nothing may be kept: committed, it would be skipped then.
var errNacked = fmt.Errorf("%w: the handler nacked the message itself, so its work is rolled back; let it return an error instead", inbox.ErrInterrupted)

func unlessNacked(msg *message.Message, err error) error {
	if err != nil {
		return readable(err)
	}
	select {
	case <-msg.Nacked():
		return errNacked
	default:
		return nil
	}
}

// readable replaces an error whose text cannot be read, such as a nil pointer that became an error on its way out of the handler:
// logging or storing it would panic.
func readable(err error) (tame error) {
	defer func() {
		if recover() != nil {
			tame = fmt.Errorf("the handler returned a %T that has no text; where nothing has failed let it return nil itself, not a nil pointer", err)
		}
	}()
	_ = err.Error()
	return err
}

// expired is the error of a delivery whose context has ended before its handler could begin. Where that was a time-out it is logged: nothing
// else names the message, which comes again and may be late again.
func (c UnitOfWorkConfig) expired(msg *message.Message, when string, err error) error {
	err = fmt.Errorf("%w %s: %w", inbox.ErrInterrupted, when, err)
	if !errors.Is(msg.Context().Err(), context.DeadlineExceeded) {
		return err
	}
	err = fmt.Errorf("%w; its time-out began at the delivery: raise it, or lower the number of messages in flight", err)
	c.Logger.Error("Message has waited longer than its time-out allows; it is delivered again", err, watermill.LogFields{
		"message_uuid": inbox.Clean(msg.UUID, inbox.MaxID), "consumer": c.Consumer(msg),
	})
	return err
}

// Interrupted marks a failure as [inbox.ErrInterrupted] when the delivery's own context has ended,
// which a handler's own time-out has not. It belongs between the dead-letter path and Watermill's
// Retry: a context that ends while Retry pauses comes out of it as a bare context.Canceled. A
// handler that ends its goroutine leaves nobody to settle the message, so it is nacked here.
func Interrupted(next message.HandlerFunc) message.HandlerFunc {
	return func(msg *message.Message) ([]*message.Message, error) {
		ctx := msg.Context()
		returned := false
		defer func() {
			if !returned {
				msg.Nack()
			}
		}()
		produced, err := next(msg)
		returned = true
		if err != nil && ctx.Err() != nil && !inbox.Transient(err) {
			if d := delivery.In(ctx); d != nil && d.Stored != nil && d.Stored.TimedOut() {
				return nil, fmt.Errorf("the delivery exceeded the HandleTimeout of the inbox subscriber: %w", err)
			}
			return nil, fmt.Errorf("%w: %w", inbox.ErrInterrupted, err)
		}
		return produced, err
	}
}
