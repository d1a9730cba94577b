package delivery

import (
	"context"
	"sync"

	"github.com/ThreeDotsLabs/watermill/message"
)

// With Watermill's package requestreply, the handler of a command answers a failure by publishing an "error reply". The
// handler's writes must then be rolled back, but a reply in the outbox would be rolled back with them. This file
// buffers such replies until after the rollback.

// These are the metadata keys of Watermill's package requestreply. Importing that package would add
// dependencies to every service.
const (
	replyOperationKey = "_watermill_requestreply_op_id"
	replyHasErrorKey  = "_watermill_requestreply_has_error"
)

// ExpectsReply reports whether the sender of a command waits for a reply.
func ExpectsReply(command *message.Message) bool { return command.Metadata[replyOperationKey] != "" }

// IsErrorReply reports whether msg is the reply to a failed command.
func IsErrorReply(msg *message.Message) bool {
	return msg != nil && msg.Metadata[replyHasErrorKey] == "1"
}

// ErrorReplies collects a handler's error replies, so that they survive the rollback of its writes.
type ErrorReplies struct {
	mu      sync.Mutex
	inserts []func(context.Context, OutboxInserter) error // each inserts one reply
}

type repliesKey struct{}

// WithErrorReplies returns a context in which the outbox's publisher buffers replies to failed
// commands in the returned [ErrorReplies]. The caller inserts them into the outbox after it has
// discarded the handler's other writes.
func WithErrorReplies(ctx context.Context) (context.Context, *ErrorReplies) {
	r := &ErrorReplies{}
	return context.WithValue(ctx, repliesKey{}, r), r
}

// CollectErrorReply buffers msg if it is the reply to a failed command and its context comes from
// [WithErrorReplies]. It reports whether it did; if not, the caller publishes msg as usual.
func CollectErrorReply(topic string, msg *message.Message) bool {
	if !IsErrorReply(msg) {
		return false
	}

	r, _ := msg.Context().Value(repliesKey{}).(*ErrorReplies)
	if r == nil {
		return false
	}

	r.mu.Lock()
	defer r.mu.Unlock()

	r.inserts = append(r.inserts, func(ctx context.Context, outbox OutboxInserter) error {
		return outbox.Stage(ctx, topic, msg)
	})
	return true
}

// Any reports whether at least one error reply has been buffered.
func (r *ErrorReplies) Any() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.inserts) > 0
}

// OutboxInserter inserts messages into an outbox, in the transaction of ctx.
type OutboxInserter interface {
	Stage(ctx context.Context, topic string, messages ...*message.Message) error
}

// InsertInto inserts the buffered replies into outbox, in the transaction of ctx. Call it after the rollback of the
// handler's writes.
func (r *ErrorReplies) InsertInto(ctx context.Context, outbox OutboxInserter) error {
	r.mu.Lock()
	defer r.mu.Unlock()

	for _, insert := range r.inserts {
		if err := insert(ctx, outbox); err != nil {
			return err
		}
	}

	return nil
}
