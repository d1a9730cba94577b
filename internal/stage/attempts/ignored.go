package attempts

import (
	"context"
	"fmt"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/pipeline"
	"github.com/watermill-inbox/watermill-inbox/internal/knownid"
	"github.com/watermill-inbox/watermill-inbox/internal/stage/failure"
)

// Watermill's cqrs processors return nil for a message whose name they do not know: always for a command, and with
// AckOnUnknownEvent for an event. Such a message is not processed, so its run is rolled back. It is then acked without
// a record, which lets a resend or another message with its idempotency key run.
//
// A message that has failed in its handler, or has been dead, was probably stranded by the rename of its type. An ack
// would delete its payload, so it becomes dead instead.

// undispatchedKey gives a message a context that no other code has seen. Its value is never read.
type undispatchedKey struct{}

// FailIgnored implements [pipeline.Attempts].
func (a *Stage) FailIgnored(processor message.HandlerFunc) message.HandlerFunc {
	return func(msg *message.Message) ([]*message.Message, error) {
		e := executorOf(msg)
		if e == nil {
			return processor(msg)
		}

		// A processor replaces the message's context once it has found a handler, before it calls the marshaler's
		// Unmarshal or OnHandle. An unchanged context therefore shows that it has found none. Importing package cqrs to
		// read the new context's value would link protobuf into every service.
		ctx := msg.Context()
		undispatched := context.WithValue(ctx, undispatchedKey{}, nil)
		msg.SetContext(undispatched)

		produced, err := processor(msg)
		if err != nil || msg.Context() != undispatched {
			return produced, err
		}

		// No handler has run, so the processor's nil is no success.
		e.record.Delivery.ForgetReturnedNil()

		// A shared transaction reads the histories of all its ignored messages together.
		if delivery.HandlingIn(ctx).Mode == delivery.InShared {
			return nil, failure.ErrNotDispatched
		}

		history, err := e.readHistory(ctx)
		if err != nil {
			return nil, pipeline.MarkAsLibraryError(fmt.Errorf("%w: %w", inbox.ErrStore, err))
		}
		if history.MustRun {
			return nil, failure.Permanent(ignoredError(msg))
		}

		e.ignoredWithCount.Store(history.HasCount)
		return nil, failure.ErrNotDispatched
	}
}

// DropIgnored deletes the rows of the ignored messages with keys, in the shared transaction of ctx, and returns their
// histories. msg is one of those messages.
//
// Like [LogIgnoredNotDropped] and [RecordIgnored], it needs a message for which [Stage.FailIgnored] has returned [failure.ErrNotDispatched].
func DropIgnored(ctx context.Context, msg *message.Message, keys []inbox.Key, anyHandlerRan bool) ([]delivery.History, error) {
	return executorOf(msg).protocol.DropIgnored(ctx, keys, anyHandlerRan)
}

// LogIgnoredNotDropped logs that [DropIgnored] has failed with err for msg, whose row has already committed.
func LogIgnoredNotDropped(msg *message.Message, key inbox.Key, err error) {
	executorOf(msg).logWriteFailure(err, "delete ignored", key)
}

// RecordIgnored passes on the history that [DropIgnored] has returned for msg, so that its ack deletes any failure count.
func RecordIgnored(msg *message.Message, history delivery.History) {
	executorOf(msg).ignoredWithCount.Store(history.HasCount)
}

// readHistory returns the history of the running message, in the transaction of ctx if there is one.
func (e *executor) readHistory(ctx context.Context) (delivery.History, error) {
	d := e.record.Delivery
	if d.MustRun() {
		return delivery.History{MustRun: true}, nil
	}

	key, confirmed := d.ConfirmedKey()
	if !confirmed {
		key = e.record.Key
	}
	return e.protocol.ReadHistory(ctx, key)
}

// ignoredError returns the error with which an ignored message becomes dead.
func ignoredError(msg *message.Message) error {
	reason := "its name is unknown" // a custom marshaler can store the name elsewhere
	if name := msg.Metadata.Get(knownid.NameEntry); name != "" {
		reason = fmt.Sprintf("the name %q is unknown", inbox.Clean(name, inbox.MaxID))
	}

	return fmt.Errorf("%w, because %s to the handler; "+
		"if the type was renamed, make the marshaler return the old name, and replay the message; "+
		"if the handler does not need the message, discard it", delivery.ErrIgnored, reason)
}
