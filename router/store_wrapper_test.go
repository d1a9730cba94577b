package router_test

import (
	"context"
	"os/exec"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/testdb"
)

// countingStore is an ordinary decorator: it embeds the interface, and overrides an exported method.
type countingStore struct {
	router.Inbox
	begun *atomic.Int64
}

func (s countingStore) TryBegin(ctx context.Context, key inbox.Key) (inbox.Outcome, error) {
	s.begun.Add(1)
	return s.Inbox.TryBegin(ctx, key)
}

// newWrappedBench returns a bench whose inbox is in a countingStore, and the count of its TryBegin calls.
func newWrappedBench(t *testing.T) (*bench, *atomic.Int64) {
	begun := new(atomic.Int64)
	b := newBench(t, func(c *router.Config) {
		c.Inbox = countingStore{Inbox: c.Inbox, begun: begun}
		c.Retry = router.Retry{Tries: 1, Pauses: []time.Duration{time.Hour}, Aside: router.On}
	})
	return b, begun
}

func TestF1_WrappedStoreObeysAPause(t *testing.T) {
	b, begun := newWrappedBench(t)
	_, err := b.inbox.Pause(t.Context(), inbox.Pause{Name: "billing"})
	require.NoError(t, err)

	in := make(chan *message.Message)
	b.AddConsumerHandler("billing", "orders", fake.Subscriber(in), doNothing)
	testutil.Run(t, b)

	msg := message.NewMessage("m", nil)
	in <- msg
	testutil.Receive(t, "the ack of the stored message", msg.Acked())
	require.Zero(t, begun.Load(), "the paused consumer has begun to handle the message")

	_, err = b.inbox.Resume(t.Context(), "billing")
	require.NoError(t, err)
	testutil.EventuallyEqual(t, "the processed message", true, func() bool { return b.handled(t, "billing", "m") })
}

func TestB4_WrappedStoreDeliversAnAcceptedMessage(t *testing.T) {
	b, begun := newWrappedBench(t)
	envelope := inboxstore.Envelope{Consumer: "billing",
		Topic:   "orders",
		Message: message.NewMessage("m", nil)}
	_, err := b.inbox.AcceptOwn(t.Context(), envelope)
	require.NoError(t, err)

	handled := make(chan string, 1)
	b.AddConsumerHandler("billing", "orders", b.subscriber(), func(msg *message.Message) error {
		handled <- msg.UUID
		return nil
	})
	testutil.Run(t, b)

	require.Equal(t, "m", testutil.Receive(t, "the accepted message", handled))
	require.EqualValues(t, 1, begun.Load(), "the wrapper's TryBegin is called")
}

func TestB6_WrappedStoreSchedulesARetry(t *testing.T) {
	b, _ := newWrappedBench(t)
	in := make(chan *message.Message)
	b.AddConsumerHandler("billing", "orders", fake.Subscriber(in), func(*message.Message) error { return errPlanned })
	testutil.Run(t, b)

	msg := message.NewMessage("m", nil)
	in <- msg
	testutil.Receive(t, "the ack of the failed message", msg.Acked())

	stored, err := b.inbox.Stored(t.Context(), "billing")
	require.NoError(t, err)
	require.EqualValues(t, 1, stored.Waiting)
}

func TestA22_WrapperThatOverridesBuryDoesNotCompile(t *testing.T) {
	testutil.Extended(t)

	output, err := exec.CommandContext(t.Context(), "go", "build", "./testdata/overridesbury").CombinedOutput()

	require.Error(t, err)
	assert.Contains(t, string(output), "w.Inbox.Bury undefined")
	assert.Contains(t, string(output), "w.Store.Bury undefined")
}

// These wrappers compile, because their overrides do not call the store's former methods.
type (
	buryingStore  struct{ router.Inbox }
	batchingStore struct{ router.Inbox }
	lookingStore  struct{ router.Inbox }
)

func (buryingStore) Bury(context.Context, inbox.Dead) error { return nil }

func (batchingStore) TryBeginBatch(context.Context, []inbox.Key) ([]inbox.Outcome, error) {
	return nil, errPlanned
}

func (lookingStore) Seen(context.Context, inbox.Key) (bool, error) { return false, nil }

func TestA22_WrapperWithABypassedMethodIsRejected(t *testing.T) {
	store := inboxstore.New(testdb.New(t).Work)

	for method, wrapper := range map[string]router.Inbox{
		"Bury":          buryingStore{store},
		"TryBeginBatch": batchingStore{store},
		"Seen":          lookingStore{store},
	} {
		t.Run(method, func(t *testing.T) {
			want := "has the method " + method + ", which the library never calls"

			_, err := router.New(router.Config{Inbox: wrapper}, watermill.NopLogger{})
			assert.ErrorContains(t, err, want)

			_, err = middleware.Chain(middleware.ChainConfig{Inbox: wrapper})
			assert.ErrorContains(t, err, want)

			assert.Panics(t, func() { middleware.Attempts(wrapper, middleware.AttemptsConfig{}) })
			assert.Panics(t, func() { middleware.Seen(wrapper, middleware.InboxConfig{}, nil) })
		})
	}
}

// renamingStore changes the consumer in TryBegin. The library would store a failure under the unchanged name, where
// another service could take it.
type renamingStore struct{ router.Inbox }

func (s renamingStore) TryBegin(ctx context.Context, key inbox.Key) (inbox.Outcome, error) {
	key.Consumer = "shop/" + key.Consumer
	return s.Inbox.TryBegin(ctx, key)
}

func TestA22_WrapperThatChangesAKeyHandlesNoMessage(t *testing.T) {
	for name, batch := range map[string]int{"own transaction": 0, "shared transaction": 10} {
		t.Run(name, func(t *testing.T) {
			b := newBench(t, func(c *router.Config) { c.Inbox = renamingStore{c.Inbox} })
			in := make(chan *message.Message)
			subscriber := router.Configure(fake.Subscriber(in), router.SubscriberConfig{Batch: batch})
			var runs atomic.Int64
			b.AddConsumerHandler("billing", "orders", subscriber, func(*message.Message) error {
				runs.Add(1)
				return nil
			})
			stop := testutil.Run(t, b)

			msg := message.NewMessage("m", nil)
			in <- msg
			testutil.EventuallyEqual(t, "the logged cause", true, func() bool {
				return b.log.Has("error", "", "a wrapper of the inbox store has changed the key")
			})
			stop()

			testutil.Receive(t, "the nack", msg.Nacked())
			require.Zero(t, runs.Load())
			found, err := b.inbox.Find(t.Context(), inbox.Lookup{MessageID: "m"})
			require.NoError(t, err)
			require.Empty(t, found, "the message has a row or a failure count")
		})
	}
}
