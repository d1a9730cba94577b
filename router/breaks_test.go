package router_test

import (
	"context"
	"errors"
	"runtime"
	"testing"
	"testing/synctest"
	"time"
	"weak"

	"github.com/ThreeDotsLabs/watermill/message"
	wm "github.com/ThreeDotsLabs/watermill/message/router/middleware"
	"github.com/ThreeDotsLabs/watermill/pubsub/gochannel"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
)

var errPlanned = errors.New("planned failure")

// A19, A20: if the close timeout expires during a retry delay, the message is nacked, not dead-lettered.
func TestA19_A20_CloseDuringAPauseDeadLettersNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { // time advances only when all goroutines are blocked
		dead := make(fake.Sink, 1)
		b := newBench(t, func(c *router.Config) {
			c.CloseTimeout = 50 * time.Millisecond
			c.Retry = router.Retry{Tries: 2, Interval: 30 * time.Second, MaxInterval: 30 * time.Second}
			c.DeadLetter = router.DeadLetter{Topic: "dead", Publisher: dead}
		})

		ran := make(chan struct{}, 1)
		b.AddConsumerHandler("h", "in", b.subscriber(), func(*message.Message) error {
			ran <- struct{}{}
			return errPlanned
		})

		stop := testutil.Run(t, b)
		b.publish(t, "in", "1")
		testutil.Receive(t, "the handler's run", ran)
		stop()

		require.Empty(t, dead)
		require.True(t,
			b.log.Has("error", "Handler is interrupted at the close timeout", "message_uuid=1", "consumer=h"))
	})
}

// A14, A1: the check for duplicate consumer names includes handlers of the embedded router.
func TestA14_NameOfAnEmbeddedHandlerIsTaken(t *testing.T) {
	b := newBench(t)
	b.Router.Router.AddNoPublisherHandler("billing", "in", b.subscriber(), doNothing)
	subscriber := router.Configure(b.subscriber(), router.SubscriberConfig{Consumer: "billing"})
	b.AddConsumerHandler("audit", "in", subscriber, doNothing)

	ctx, cancel := context.WithTimeout(t.Context(), 2*longTimeout)
	defer cancel()
	require.ErrorContains(t, b.Run(ctx), `the consumer name "billing" of topic "in" is already used`)
}

// A12: a handler's middleware runs outside the inbox, even if the handler is added to a running router. A
// middleware that swallows an error must not mark the message as processed.
func TestA12_HandlerAddedWhileRunning(t *testing.T) {
	poison := make(fake.Sink, 1)
	b := newBench(t)
	b.AddConsumerHandler("first", "other", b.subscriber(), doNothing)

	stop := testutil.Run(t, b)

	queue, err := wm.PoisonQueue(poison, "poison")
	require.NoError(t, err)
	b.AddConsumerHandler("late", "in", b.subscriber(), alwaysFail).AddMiddleware(queue)
	require.NoError(t, b.RunHandlers(t.Context()))
	b.publish(t, "in", "1")
	testutil.Receive(t, "the message on the poison topic", poison)
	stop()

	require.False(t, b.handled(t, "late", "1"), "a replay from the poison topic must run")
}

// A14: a running router rejects an invalid handler, and the handler's name can be used again.
func TestA14_FaultyHandlerAddedWhileRunning(t *testing.T) {
	b := newBench(t)
	b.AddConsumerHandler("first", "in", b.subscriber(), doNothing)

	testutil.Run(t, b)

	subscriber := router.Configure(b.subscriber(), router.SubscriberConfig{Consumer: "first"})
	second := b.AddConsumerHandler("second", "in", subscriber, doNothing)
	require.ErrorContains(t, b.RunHandlers(t.Context()), `the consumer name "first" of topic "in" is already used`)

	testutil.Receive(t, "the handler to stop", second.Stopped())

	handled := make(chan struct{}, 1)
	b.AddConsumerHandler("second", "in", b.subscriber(), func(*message.Message) error {
		handled <- struct{}{}
		return nil
	})
	require.NoError(t, b.RunHandlers(t.Context()))
	b.publish(t, "in", "1")
	testutil.Receive(t, "a handled message", handled)
}

// D5: the name of a stopped handler can be reused.
func TestD5_StoppedHandlerIsAddedAnew(t *testing.T) {
	b := newBench(t)
	b.AddConsumerHandler("first", "other", b.subscriber(), doNothing)

	testutil.Run(t, b)
	for range 20 {
		h := b.AddConsumerHandler("again", "in", b.subscriber(), doNothing)
		require.NoError(t, b.RunHandlers(t.Context()))
		h.Stop()
		testutil.Receive(t, "the handler to stop", h.Stopped())
	}
}

// D5: a subscription that ends unexpectedly while others continue is logged as an error.
func TestD5_SubscriptionThatEndsByItself(t *testing.T) {
	b := newBench(t)
	b.AddConsumerHandler("first", "in", b.subscriber(), doNothing)
	ended := make(fake.ManualSubscription)
	close(ended)
	b.AddConsumerHandler("second", "in", fake.Wrap(b.subscriber(), ended.Subscribe), doNothing)

	stop := testutil.Run(t, b)
	b.awaitLog(t, "error", "Subscription has ended by itself", "consumer=second")

	stop()
	require.Equal(t, 1, b.log.Count("error"), b.log)
}

// closeRecorder is a subscriber that signals each call of Close.
type closeRecorder struct {
	message.Subscriber
	closed chan struct{}
}

func (c closeRecorder) Close() error { c.closed <- struct{}{}; return nil }

// D5: a stopped handler's function can be garbage collected. The router retains only the subscriber, to close it at
// shutdown.
func TestD5_StoppedHandlerIsForgotten(t *testing.T) {
	b := newBench(t)
	b.AddConsumerHandler("first", "other", b.subscriber(), doNothing)

	stop := testutil.Run(t, b)

	closed := make(chan struct{}, 2)
	// The handler is created in a function, so that no variable of the test keeps its state alive.
	held := func() weak.Pointer[[1000]byte] {
		var tenant [1000]byte
		h := b.AddConsumerHandler("tenant", "in", closeRecorder{Subscriber: b.subscriber(), closed: closed},
			func(*message.Message) error {
				tenant[0]++
				return nil
			})
		require.NoError(t, b.RunHandlers(t.Context()))
		h.Stop()
		testutil.Receive(t, "the handler to stop", h.Stopped())
		return weak.Make(&tenant)
	}()

	testutil.Eventually(t, "the garbage collection of the handler", func() bool {
		runtime.GC()
		return held.Value() == nil
	})

	require.Empty(t, closed, "the next handler of that name may use it")

	stop()
	require.Len(t, closed, 1)
}

// The context of a subscription can outlive it, for example in a stopped timer of the Go runtime.
func TestD5_ContextDoesNotRetainAStoppedHandler(t *testing.T) {
	b := newBench(t)
	b.AddConsumerHandler("first", "other", b.subscriber(), doNothing)

	testutil.Run(t, b)

	var retained context.Context
	subscriber := fake.BeforeSubscribe(b.subscriber(), func(ctx context.Context) { retained = ctx })
	handled := make(chan struct{}, 1)
	held := func() weak.Pointer[[1000]byte] {
		var tenant [1000]byte
		h := b.AddConsumerHandler("tenant", "in", subscriber, func(*message.Message) error {
			tenant[0]++
			handled <- struct{}{}
			return nil
		})
		require.NoError(t, b.RunHandlers(t.Context()))
		b.publish(t, "in", "1")
		testutil.Receive(t, "a handled message", handled)
		h.Stop()
		testutil.Receive(t, "the handler to stop", h.Stopped())
		return weak.Make(&tenant)
	}()

	testutil.Eventually(t, "the garbage collection of the handler", func() bool {
		runtime.GC()
		return held.Value() == nil
	})
	require.Error(t, retained.Err())
}

// A20: CloseTimeout limits shutdown even if a subscriber never closes its channel.
func TestA20_SubscriberThatDoesNotEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { // time advances only when all goroutines are blocked
		b := newBench(t, func(c *router.Config) { c.CloseTimeout = 50 * time.Millisecond })
		sub := make(fake.ManualSubscription)
		b.AddConsumerHandler("h", "in", sub, doNothing)

		running, err := testutil.Start(t.Context(), b)
		require.NoError(t, err)
		require.NoError(t, b.Close())

		require.ErrorContains(t, running.Wait(), "did not end its subscription")
		close(sub)
	})
}

// C1: a reply does not inherit the keys or due time of its request, even if an in-process broker preserves the
// context. That context stays usable after forwarding.
func TestC1_AnswerInheritsNothing(t *testing.T) {
	b := prepareBench(t)
	b.broker = gochannel.NewGoChannel(gochannel.Config{PreserveContext: true}, nil)
	b.cfg.Publisher = b.broker
	r, err := router.New(b.cfg, b.log)
	require.NoError(t, err)
	b.Router = r

	answers := make(chan string, 1)
	b.AddConsumerHandler("asked", "in", b.subscriber(), func(msg *message.Message) error {
		return b.outbox.Publisher().Publish("out", message.NewMessageWithContext(msg.Context(), "answer", nil))
	})
	b.AddConsumerHandler("answered", "out", b.subscriber(), sendIDTo(answers))

	testutil.Run(t, b)
	require.NoError(t, b.cfg.UnitOfWork.Do(t.Context(), func(ctx context.Context) error {
		msg := message.NewMessageWithContext(ctx, "question", nil)
		outboxstore.SetIdempotencyKey(msg, "", "order-1")
		return b.outbox.Publisher().Publish("in", msg)
	}))

	require.Equal(t, "answer", testutil.Receive(t, "the answer", answers))
}

// C1: reusing an idempotency key for another topic returns ErrConflict instead of silently dropping the message.
func TestC1_KeyOfAnotherTopicIsAConflict(t *testing.T) {
	b := newBench(t)
	publish := func(topic string) error {
		return b.cfg.UnitOfWork.Do(t.Context(), func(ctx context.Context) error {
			msg := message.NewMessageWithContext(ctx, "m", nil)
			outboxstore.SetIdempotencyKey(msg, "", "order-1")
			return b.outbox.Publisher().Publish(topic, msg)
		})
	}

	require.NoError(t, publish("a"))
	require.NoError(t, publish("a"), "the same message again is no conflict")
	require.ErrorIs(t, publish("b"), outboxstore.ErrConflict)
}
