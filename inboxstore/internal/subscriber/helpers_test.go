package subscriber_test

import (
	"cmp"
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/testutil/inboxfixture"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/testlog"
)

// A subscription is an inbox with a subscriber, on a fake clock.
type subscription struct {
	*inboxfixture.Inbox
	t          *testing.T
	log        *testlog.Logger
	subscriber *inboxstore.Subscriber
	messages   <-chan *message.Message
}

// withSubscription runs test with an empty inbox. The test must start the subscription.
func withSubscription(t *testing.T, test func(*testing.T, *subscription)) {
	synctest.Test(t, func(t *testing.T) {
		test(t, &subscription{Inbox: inboxfixture.New(t), t: t, log: testlog.New()})
	})
}

// start subscribes to the fixture's topic. By default, only wake-ups make the subscriber claim messages.
func (s *subscription) start(cfg inboxstore.SubscriberConfig) { s.startIn(s.t.Context(), cfg) }

func (s *subscription) startIn(ctx context.Context, cfg inboxstore.SubscriberConfig) {
	s.t.Helper()

	cfg.Consumer = inboxfixture.Consumer
	cfg.Poll = cmp.Or(cfg.Poll, 1000*time.Hour)
	cfg.Logger = s.log
	subscriber, err := inboxstore.NewSubscriber(s.Store, cfg)
	require.NoError(s.t, err)
	s.t.Cleanup(func() { assert.NoError(s.t, subscriber.Close()) })

	s.subscriber = subscriber
	s.messages, err = subscriber.Subscribe(ctx, inboxfixture.Topic)
	require.NoError(s.t, err)
}

// settle gives the subscriber time to store its results.
func settle() { synctest.Sleep(time.Second) }

// receive returns the next message, which must have the given ID and arrive within a few seconds.
func (s *subscription) receive(id string) *message.Message {
	s.t.Helper()

	msg := testutil.Receive(s.t, "message "+id, s.messages, testutil.Within(10*time.Second))
	require.Equal(s.t, id, msg.UUID)
	return msg
}

// requireNone checks that no message arrives for the given time.
func (s *subscription) requireNone(d time.Duration) {
	s.t.Helper()

	select {
	case msg := <-s.messages:
		require.Failf(s.t, "unexpected delivery", "%+v", msg)
	case <-time.After(d):
	}
}

func (s *subscription) exec(statement string, args ...any) {
	s.t.Helper()

	_, err := s.DB.ExecContext(s.t.Context(), statement, args...)
	require.NoError(s.t, err)
}

func (s *subscription) count(rows string) (n int) {
	s.t.Helper()

	require.NoError(s.t, s.DB.QueryRowContext(s.t.Context(), "SELECT count(*) FROM "+rows).Scan(&n))
	return n
}

// store stores m as an accepted message, or as a retry that is due.
func (s *subscription) store(m inboxfixture.Message, asRetry bool) {
	if !asRetry {
		s.Accept(m)
		return
	}
	s.Postpone(m, time.Millisecond)
	time.Sleep(2 * time.Millisecond)
}

func (s *subscription) cancel(id string) (inTime bool) {
	s.t.Helper()

	result, err := s.Store.Cancel(s.t.Context(), inboxfixture.Consumer, id)
	require.NoError(s.t, err)
	return result.InTime
}

// forEachQueue runs test for accepted messages and for retries.
func forEachQueue(t *testing.T, test func(t *testing.T, s *subscription, asRetry bool)) {
	for name, asRetry := range map[string]bool{"accepted": false, "retry": true} {
		t.Run(name, func(t *testing.T) {
			withSubscription(t, func(t *testing.T, s *subscription) { test(t, s, asRetry) })
		})
	}
}
