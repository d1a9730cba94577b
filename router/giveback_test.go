package router_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/testdb"
)

// requeuingSubscriber is a subscriber that discards nacked messages, but can requeue a message on request.
type requeuingSubscriber struct {
	fake.Subscriber
	back chan string
}

func (p requeuingSubscriber) GiveBack(msg *message.Message) {
	p.back <- msg.UUID
	msg.Nack()
}

// A19, A20: a message is requeued if its handler could not run or the router is closing. A failed message is nacked.
func TestA19_A20_BlamelessMessagesAreGivenBack(t *testing.T) {
	synctest.Test(t, blamelessMessagesAreGivenBack)
}

func blamelessMessagesAreGivenBack(t *testing.T) {
	b := newBench(t)
	in := make(chan *message.Message)
	back := make(chan string, 10)
	b.occupy(t, "h", "kept from it")

	started := make(chan struct{})
	finish := make(chan struct{})
	b.AddConsumerHandler("h", "in", requeuingSubscriber{Subscriber: in, back: back}, func(msg *message.Message) error {
		if msg.UUID == "failed" {
			return errPlanned
		}
		started <- struct{}{}
		<-finish
		return nil
	})

	running, err := testutil.Start(t.Context(), b)
	require.NoError(t, err)
	for _, id := range []string{"failed", "kept from it"} {
		msg := message.NewMessage(id, []byte("{}"))
		in <- msg
		testutil.Receive(t, "the message's nack", msg.Nacked())
	}
	require.Equal(t, "kept from it", testutil.Receive(t, "a requeued message", back))

	// The router begins to close while a handler runs, and another message arrives.
	begun := message.NewMessage("begun", []byte("{}"))
	late := message.NewMessage("late", []byte("{}"))
	in <- begun
	testutil.Receive(t, "the handler's start", started)

	closed := make(chan error, 1)
	go func() { closed <- b.Close() }()
	b.awaitLog(t, "info", "Closing router")

	in <- late
	close(finish)
	require.Equal(t, "late", testutil.Receive(t, "a requeued message", back))

	require.NoError(t, testutil.Receive(t, "the result of Close", closed))
	require.NoError(t, running.Wait())
	testutil.Receive(t, "the running message's ack", begun.Acked())

	require.Empty(t, back)
}

// requeuingWrapper is a custom wrapper that can requeue the messages of another subscriber.
type requeuingWrapper struct {
	message.Subscriber
	back chan string
}

func (p requeuingWrapper) GiveBack(msg *message.Message) {
	requeuingSubscriber{back: p.back}.GiveBack(msg)
}

// A19: the router requeues through the wrapper, even if it wraps a Configure subscriber that cannot requeue.
func TestA19_WrapperOfAConfiguredSubscriberGivesBack(t *testing.T) {
	synctest.Test(t, wrapperOfAConfiguredSubscriberGivesBack)
}

func wrapperOfAConfiguredSubscriberGivesBack(t *testing.T) {
	b := newBench(t)
	b.occupy(t, "c", "kept from it")
	in := make(chan *message.Message)
	back := make(chan string, 1)
	configured := router.Configure(fake.Subscriber(in), router.SubscriberConfig{Consumer: "c"})
	b.AddConsumerHandler("h", "in", requeuingWrapper{Subscriber: configured, back: back}, doNothing)

	stop := testutil.Run(t, b)

	msg := message.NewMessage("kept from it", []byte("{}"))
	in <- msg
	testutil.Receive(t, "the message's nack", msg.Nacked())
	stop()

	require.Len(t, back, 1, "messages that were given back")
}

// A20: a message that arrives during shutdown is requeued, even if the subscription was busy when shutdown began.
func TestA20_NothingIsPassedOnWhileClosing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		work := testdb.New(t).Work
		for range 50 { // repeat, because the race is intermittent
			b := newBenchOn(t, work)
			in := make(chan *message.Message)
			back := make(chan string)
			b.AddConsumerHandler("h", "in", requeuingSubscriber{Subscriber: in, back: back},
				func(*message.Message) error {
					t.Error("it was handled")
					return nil
				})

			running, err := testutil.Start(t.Context(), b)
			require.NoError(t, err)
			in <- message.NewMessage("", nil) // requeuing this empty message blocks the subscription
			synctest.Wait()

			closed := make(chan error, 1)
			go func() { closed <- b.Close() }()
			synctest.Wait()
			in <- message.NewMessage("late", []byte("{}"))
			synctest.Wait()
			require.Empty(t, testutil.Receive(t, "a requeued message", back))
			require.Equal(t, "late", testutil.Receive(t, "a requeued message", back))

			require.NoError(t, testutil.Receive(t, "the result of Close", closed))
			require.NoError(t, running.Wait())
		}
	})
}

// deadLetteringSubscriber is an ordered subscriber whose nack discards a message.
type deadLetteringSubscriber struct{ requeuingSubscriber }

func (deadLetteringSubscriber) InOrder() bool        { return true }
func (deadLetteringSubscriber) DeadLetters(int) bool { return true }

// B6, A20: a held message is requeued at its hold limit and at shutdown, even if a nack would discard it.
func TestB6_A20_HeldMessageIsNotDeadLettered(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t, withPauses(time.Hour))
		in := make(chan *message.Message)
		back := make(chan string, 2)

		// With a Joiner, a failed message stays unacked instead of moving to the retry queue.
		subscriber := router.Configure(deadLetteringSubscriber{requeuingSubscriber{Subscriber: in, back: back}},
			router.SubscriberConfig{Joiner: noTransaction})
		b.AddConsumerHandler("h", "in", subscriber, alwaysFail)

		stop := testutil.Run(t, b)

		in <- message.NewMessage("hold limit", nil)
		time.Sleep(20 * time.Minute)
		in <- message.NewMessage("shutdown", nil)
		time.Sleep(time.Second)
		stop()

		require.Equal(t, "hold limit", testutil.Receive(t, "a requeued message", back))
		require.Equal(t, "shutdown", testutil.Receive(t, "a requeued message", back))
	})
}
