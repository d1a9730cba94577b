package stagetest

import (
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
)

// Source is a subscriber that tests feed through Deliver. It never redelivers automatically.
type Source struct{ fake.Subscription }

// NewSource returns a source without messages.
func NewSource() *Source { return &Source{make(fake.Subscription)} }

// StartRouter runs a plain router with one handler, named "consumer", behind the middlewares given,
// outermost first.
func StartRouter(t *testing.T, handler message.NoPublishHandlerFunc, chain ...message.HandlerMiddleware) *Source {
	r, err := message.NewRouter(message.RouterConfig{CloseTimeout: LongWait}, nil)
	require.NoError(t, err)

	s := NewSource()
	r.AddMiddleware(chain...)
	r.AddConsumerHandler("consumer", "topic", s, handler)
	testutil.Run(t, r)

	return s
}

// Deliver sends a message to the router and reports whether it was acked.
func (s *Source) Deliver(t *testing.T, msg *message.Message) (acked bool) {
	t.Helper()

	s.Subscription <- msg

	select {
	case <-msg.Acked():
		return true
	case <-msg.Nacked():
		return false
	case <-time.After(LongWait):
		t.Fatalf("waited %s for the ack or nack of message %q", LongWait, msg.UUID)
		return false
	}
}

// RequireAcked delivers a message with an empty payload, and expects its ack.
func (s *Source) RequireAcked(t *testing.T, id string, msgAndArgs ...any) {
	t.Helper()
	require.True(t, s.Deliver(t, message.NewMessage(id, []byte{})), msgAndArgs...)
}

// RequireNacked delivers a message with an empty payload, and expects its nack.
func (s *Source) RequireNacked(t *testing.T, id string, msgAndArgs ...any) {
	t.Helper()
	require.False(t, s.Deliver(t, message.NewMessage(id, []byte{})), msgAndArgs...)
}

// CloseAtCleanup waits for the subscriber to release its connections. Watermill's Router.Close does not wait for that.
func CloseAtCleanup(t *testing.T, subscriber message.Subscriber) {
	t.Cleanup(func() { require.NoError(t, subscriber.Close()) })
}

// Main runs a package's tests, and fails if they leak a goroutine.
func Main(m *testing.M) {
	// Watermill's Deduplicator starts a goroutine that cannot be stopped.
	goleak.VerifyTestMain(m,
		goleak.IgnoreAnyFunction("github.com/ThreeDotsLabs/watermill/message/router/middleware.(*mapExpiringKeyRepository).cleanOutLoop"))
}
