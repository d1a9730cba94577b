package stagetest

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/middleware"
)

// ForbiddenHook returns a dead hook that fails the test.
func ForbiddenHook(t *testing.T) middleware.DeadHook {
	return func(_ context.Context, dead inbox.Dead) error {
		t.Errorf("the dead hook ran for %q: %s", dead.MessageID, dead.Error)
		return nil
	}
}

// LongWait is the timeout for expected events. Like SQLite's busy timeout, it is long because a loaded machine can
// stall for seconds.
const LongWait = time.Minute

// ErrPlanned is a failure that a test causes on purpose.
var ErrPlanned = errors.New("planned failure")

// Call passes a message directly to handler, without a router.
func Call(t *testing.T, handler message.HandlerFunc, id string) error {
	t.Helper()
	msg := message.NewMessageWithContext(t.Context(), id, []byte("{}"))
	produced, err := handler(msg)
	require.Equal(t, t.Context(), msg.Context(), "the message's context was not put back")
	require.Empty(t, produced)
	return err
}

// WithoutOutput adapts a handler that returns no messages.
func WithoutOutput(handler message.NoPublishHandlerFunc) message.HandlerFunc {
	return func(msg *message.Message) ([]*message.Message, error) { return nil, handler(msg) }
}

// Returning returns a handler that only returns err, which may be nil.
func Returning(err error) message.HandlerFunc {
	return func(*message.Message) ([]*message.Message, error) { return nil, err }
}

// MustNotRun returns a handler that fails the test.
func MustNotRun(t *testing.T) message.NoPublishHandlerFunc {
	return func(msg *message.Message) error {
		t.Errorf("the handler ran for message %q", msg.UUID)
		return nil
	}
}

// ConsumerNamed returns a Consumer function for handlers that run without a router.
func ConsumerNamed(name string) func(*message.Message) string {
	return func(*message.Message) string { return name }
}

// FixedConsumer deduplicates every message under the name "consumer".
var FixedConsumer = middleware.InboxConfig{Consumer: ConsumerNamed("consumer")}
