package batch

import (
	"context"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/internal/stage/single"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// Errors is the constraint that middleware.BatchError satisfies: the errors of a batch's messages, by their index.
//
// That type is a parameter here, because applications build it and match it with errors.As, so it must be declared in the
// public package and leave a batch unconverted.
type Errors interface {
	~map[int]error
	error
}

// markingForeignErrors applies single.MarkIfForeign to the errors of fn.
func markingForeignErrors[E Errors](work *uow.UnitOfWork, fn Func) Func {
	return func(ctx context.Context, messages []*message.Message) ([]*message.Message, error) {
		produced, err := fn(ctx, messages)
		return produced, markIfForeign[E](ctx, work, err)
	}
}

// markIfForeign is like single.MarkIfForeign for the error of a batch handler.
func markIfForeign[E Errors](ctx context.Context, work *uow.UnitOfWork, err error) error {
	// A BatchError must stay unwrapped, because a batch of one replaces it with the message's own error.
	batchErr, bare := err.(E) //nolint:errorlint // see above
	if !bare {
		return single.MarkIfForeign(ctx, work, err)
	}

	marked := make(E, len(batchErr))
	for i, messageErr := range batchErr {
		marked[i] = single.MarkIfForeign(ctx, work, messageErr)
	}
	return marked
}
