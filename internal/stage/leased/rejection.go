package leased

import (
	"context"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/internal/db/ambient"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/introspect"
	"github.com/watermill-inbox/watermill-inbox/internal/stage/failure"
)

// callHandler calls handler, and fails if the library has rejected one of its calls, such as a Publish without
// the handler's context. The message would otherwise count as processed without that call's effect.
func callHandler(handler message.HandlerFunc, msg *message.Message) (produced []*message.Message, err error) {
	ctx := msg.Context()
	watch := ambient.StartWatch()

	// The check is deferred, because a panic can follow a rejected call.
	defer func() {
		rejection := watch.End()
		if rejection == nil {
			return
		}

		delivery.FromContext(ctx).RecordRefusal()

		// A handler that has ignored the error has finished its work, and no rollback undoes that. A retry would only
		// repeat the work, and be rejected again.
		if err == nil {
			err = failure.Permanent(rejection)
		}
	}()

	err = introspect.CallInLease(ctx, func(context.Context) (err error) {
		produced, err = handler(msg)
		return err
	})
	if err == nil {
		delivery.FromContext(ctx).RecordReturnedNil()
	}
	return produced, err
}
