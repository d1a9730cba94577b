package router_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/testdb"
)

// handled reports whether the consumer has processed the message.
func (b *bench) handled(t *testing.T, consumer, id string) bool {
	gone, err := b.inbox.Abandon(t.Context(), inbox.Key{Consumer: consumer, MessageID: id})
	require.NoError(t, err)
	return !gone
}

// A20: a running handler finishes and commits, whether the router is closed or its context is canceled.
func TestA20_BegunHandlerCommits(t *testing.T) {
	for name, end := range map[string]func(*bench, context.CancelFunc){
		"Close":          func(b *bench, _ context.CancelFunc) { _ = b.Close() },
		"context ends":   func(_ *bench, cancel context.CancelFunc) { cancel() },
		"embedded Close": func(b *bench, _ context.CancelFunc) { _ = b.Router.Router.Close() },
	} {
		t.Run(name, func(t *testing.T) {
			b := newBench(t)
			begun := make(chan struct{})
			finish := make(chan struct{})
			cancelled := make(chan error, 1)
			b.AddConsumerHandler("slow", "in", b.subscriber(), func(msg *message.Message) error {
				begun <- struct{}{}
				<-finish
				cancelled <- msg.Context().Err()
				return nil
			})

			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()

			running, err := testutil.Start(ctx, b)
			require.NoError(t, err)
			b.publish(t, "in", "1")
			testutil.Receive(t, "the handler's start", begun)

			ended := make(chan struct{})
			go func() {
				end(b, cancel)
				close(ended)
			}()
			b.awaitLog(t, "info", "Closing router")

			close(finish)
			require.NoError(t, testutil.Receive(t, "the state of the handler's context", cancelled),
				"the handler's context ended too early")
			require.NoError(t, running.Wait())
			testutil.Receive(t, "the shutdown call to return", ended)

			require.True(t, b.handled(t, "slow", "1"))
		})
	}
}

// A20: a graceful shutdown logs no error, whether this router or the embedded router first notices that the
// handlers have stopped.
func TestA20_CloseLogsNoError(t *testing.T) {
	work := testdb.New(t).Work
	for range 100 {
		b := newBenchOn(t, work)
		b.AddConsumerHandler("first", "in", b.subscriber(), doNothing)
		b.AddConsumerHandler("second", "in", b.subscriber(), doNothing)

		b.requireStartup(t)

		require.Zero(t, b.log.Count("error"), b.log)
	}
}

// unclosedSubscriber is a subscriber whose Close does nothing, because other components still use it.
type unclosedSubscriber struct{ message.Subscriber }

func (unclosedSubscriber) Close() error { return nil }

// A20, A16: the subscription of a joined handler ends at shutdown, even if the subscriber's Close does nothing.
func TestA20_A16_JoinedSubscriberThatIsShared(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { // time advances only when all goroutines are blocked
		b := newBench(t, func(c *router.Config) { c.CloseTimeout = 4 * time.Second })
		subscriber := router.Configure(unclosedSubscriber{b.subscriber()},
			router.SubscriberConfig{Joiner: noTransaction})
		b.AddConsumerHandler("joined", "in", subscriber, doNothing)

		b.requireStartup(t)
	})
}

// A20, A5: the handler's context is canceled when CloseTimeout expires and no earlier. Its work is rolled back.
func TestA20_CloseTimeoutEndsTheContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { // time advances only when all goroutines are blocked
		b := newBench(t, func(c *router.Config) { c.CloseTimeout = 50 * time.Millisecond })
		begun := make(chan struct{}, 1)
		ran := make(chan time.Duration, 1)
		b.AddConsumerHandler("stuck", "in", b.subscriber(), func(msg *message.Message) error {
			begun <- struct{}{}
			start := time.Now()
			<-msg.Context().Done()
			ran <- time.Since(start)
			return nil // the unit of work must detect the cancellation without an error
		})

		stop := testutil.Run(t, b)
		b.publish(t, "in", "1")
		testutil.Receive(t, "the handler's start", begun)
		stop()

		require.Equal(t, b.cfg.CloseTimeout, testutil.Receive(t, "the handler's return", ran))
		require.False(t, b.handled(t, "stuck", "1"))
	})
}

// A20: interrupted messages are logged once per consumer, with their count, a few IDs and the fix.
func TestA20_InterruptedMessagesHaveOneLine(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { // time advances only when all goroutines are blocked
		b := newBench(t, func(c *router.Config) { c.CloseTimeout = 50 * time.Millisecond })
		in := make(chan *message.Message)
		begun := make(chan struct{})
		stuck := func(msg *message.Message) error {
			begun <- struct{}{}
			<-msg.Context().Done()
			return msg.Context().Err()
		}

		b.AddConsumerHandler("many", "in", inLeasedMode(fake.Subscriber(in)), stuck)
		b.AddConsumerHandler("one", "one", inLeasedMode(b.subscriber()), stuck)

		stop := testutil.Run(t, b)
		b.publish(t, "one", "single")
		testutil.Receive(t, "the handler's start", begun)

		for i := range 20 {
			in <- message.NewMessage(fmt.Sprint("m", i), []byte("{}"))
			testutil.Receive(t, "the handler's start", begun)
		}

		stop()
		const line = "Handler is interrupted at the close timeout"
		require.True(t, b.log.Has("error", line, "Raise CloseTimeout", "consumer=many", "messages=20",
			"message_uuid=m0, m1, m2, m3, m4", `err="20 messages were unfinished after 50ms"`), b.log)
		require.False(t, b.log.Has("error", line, "m5"), b.log)
		require.True(t, b.log.Has("error", line, "consumer=one", "messages=1", "message_uuid=single"), b.log)
		require.Equal(t, 2, b.log.Count("error")-b.log.Count("error", "event=ordering_unknown"), b.log)
	})
}

func TestD5_StopIsSafeAtAnyMoment(t *testing.T) {
	t.Run("before the start", func(t *testing.T) {
		b := newBench(t)
		b.AddConsumerHandler("h", "in", b.subscriber(), doNothing)

		require.NoError(t, b.Close())
		require.ErrorIs(t, b.Run(t.Context()), router.ErrUsed)
	})

	t.Run("twice, and run again", func(t *testing.T) {
		b := newBench(t)
		b.AddConsumerHandler("h", "in", b.subscriber(), doNothing)

		running, err := testutil.Start(t.Context(), b)
		require.NoError(t, err)

		require.NoError(t, b.Close())
		require.NoError(t, b.Close())

		require.NoError(t, running.Wait())
		require.ErrorIs(t, b.Run(t.Context()), router.ErrUsed)
	})

	t.Run("during the start", func(t *testing.T) {
		for range 50 {
			b := newBench(t)
			b.AddConsumerHandler("h", "in", b.subscriber(), doNothing)

			result := make(chan error, 1)
			go func() { result <- b.Run(t.Context()) }()
			require.NoError(t, b.Close())

			err := testutil.Receive(t, "the result of Run", result)
			require.True(t, err == nil || errors.Is(err, router.ErrUsed), "%v", err)
		}
	})

	t.Run("without any handler", func(t *testing.T) {
		b := newBench(t)
		ctx, cancel := context.WithCancel(t.Context())
		running, err := testutil.Start(ctx, b)
		require.NoError(t, err)
		cancel()
		require.NoError(t, running.Wait())
	})

	t.Run("context ended before", func(t *testing.T) {
		b := newBench(t)
		b.AddConsumerHandler("h", "in", b.subscriber(), doNothing)

		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		require.NoError(t, b.Run(ctx))
	})

	t.Run("run on the embedded router", func(t *testing.T) {
		b := newBench(t)
		require.ErrorContains(t, b.Router.Router.Run(t.Context()), "call Run on the router that router.New returned")
	})
}

// A11: the empty message that a closing AMQP channel produces reaches no handler and leaves no inbox row.
func TestA11_PhantomIsNacked(t *testing.T) {
	in := make(chan *message.Message)
	b := newBench(t)
	seen := make(chan string, 2)
	b.AddConsumerHandler("h", "in", fake.Subscriber(in), sendIDTo(seen))

	stop := testutil.Run(t, b)
	phantom := message.NewMessage("", nil)
	in <- phantom
	testutil.Receive(t, "the empty message's nack", phantom.Nacked())

	in <- message.NewMessage("real", nil)
	require.Equal(t, "real", testutil.Receive(t, "a handled message", seen))

	stop()
	expired := inboxstore.Retention{Processed: time.Nanosecond, Dead: time.Nanosecond}
	purged, err := b.inbox.Purge(t.Context(), expired, 10)
	require.NoError(t, err)
	require.EqualValues(t, 1, purged, "only the real message has a row")
}

// unwritableInbox fails every insert, as if its database were unavailable.
type unwritableInbox struct{ router.Inbox }

func (unwritableInbox) TryBegin(context.Context, inbox.Key) (inbox.Outcome, error) {
	return inbox.Fresh, errPlanned
}

// A19, A20: a delivery that waits for an unavailable database does not delay shutdown. The log entry has the
// consumer name, which operators search for, instead of the handler name.
func TestA19_A20_CloseWhileTheDatabaseIsAway(t *testing.T) {
	for name, end := range map[string]func(*bench, context.CancelFunc){
		"Close":        func(b *bench, _ context.CancelFunc) { _ = b.Close() },
		"context ends": func(_ *bench, cancel context.CancelFunc) { cancel() },
	} {
		t.Run(name, func(t *testing.T) {
			b := newBench(t, func(c *router.Config) {
				c.CloseTimeout = longTimeout
				c.Inbox = unwritableInbox{c.Inbox}
			})

			sub := router.Configure(b.subscriber(), router.SubscriberConfig{Consumer: "billing"})
			b.AddConsumerHandler("handler", "in", sub, doNothing)

			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()

			running, err := testutil.Start(ctx, b)
			require.NoError(t, err)
			b.publish(t, "in", "1")
			b.awaitLog(t, "error", "Database is away", "consumer=billing")

			end(b, cancel)
			require.NoError(t, running.Wait())
			require.False(t, b.log.Has("error", "Handler is interrupted at the close timeout"), "%s", b.log)
		})
	}
}

// D5: a subscriber that several handlers share is never closed concurrently. This test relies on the race detector.
func TestD5_SharedSubscriberIsClosedInTurn(t *testing.T) {
	work := testdb.New(t).Work
	r, err := router.New(router.Config{Inbox: inboxstore.New(work)}, nil)
	require.NoError(t, err)

	// As in watermill-sql, Close is not safe for concurrent use.
	isClosed := false
	source := fake.EndAtClose(make(fake.Subscriber))
	shared := fake.WithClose(source, func() error {
		if isClosed {
			return nil
		}
		isClosed = true
		return source.Close()
	})

	for _, name := range []string{"a", "b", "c", "d"} {
		r.AddConsumerHandler(name, name, shared, doNothing)
	}

	stop := testutil.Run(t, r)
	stop()
}
