package router_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// parting is a subscriber that discards nacked messages, but can requeue a message on request.
type parting struct {
	fake.Subscriber
	back chan string
}

func (p parting) GiveBack(msg *message.Message) {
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

	started := make(chan bool)
	finish := make(chan bool)
	b.AddConsumerHandler("h", "in", parting{in, back}, func(msg *message.Message) error {
		if msg.UUID == "failed" {
			return errPlanned
		}
		started <- true
		<-finish
		return nil
	})

	running, err := testutil.Start(t.Context(), b)
	require.NoError(t, err)
	for _, id := range []string{"failed", "kept from it"} {
		msg := message.NewMessage(id, []byte("{}"))
		in <- msg
		testutil.Receive(t, "the nack", msg.Nacked())
	}

	require.Equal(t, "kept from it", testutil.Receive(t, "a requeued message", back))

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

// partingAround is a custom wrapper that can requeue the messages of another subscriber.
type partingAround struct {
	message.Subscriber
	back chan string
}

func (p partingAround) GiveBack(msg *message.Message) { parting{back: p.back}.GiveBack(msg) }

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
	b.AddConsumerHandler("h", "in", partingAround{configured, back}, nothing)
	stop := testutil.Run(t, b)
	msg := message.NewMessage("kept from it", []byte("{}"))
	in <- msg
	testutil.Receive(t, "the nack", msg.Nacked())
	stop()
	require.Len(t, back, 1, "messages that were given back")
}

// A20: a message that arrives during shutdown is requeued, even if the subscription was busy when shutdown began.
func TestA20_NothingIsPassedOnWhileClosing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for range 50 { // repeat, because the race is intermittent
			b := newBench(t)
			in := make(chan *message.Message)
			back := make(chan string)
			b.AddConsumerHandler("h", "in", parting{in, back}, func(*message.Message) error { t.Error("it was handled"); return nil })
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

// deadLettering is an ordered subscriber whose nack discards a message.
type deadLettering struct{ parting }

func (deadLettering) InOrder() bool        { return true }
func (deadLettering) DeadLetters(int) bool { return true }

// B6, A20: a held message is requeued at its hold limit and at shutdown, even if a nack would discard it.
func TestB6_A20_HeldMessageIsNotDeadLettered(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t, pauses(time.Hour))
		in := make(chan *message.Message)
		back := make(chan string, 2)

		// With a Joiner, a failed message stays unacked instead of moving to the retry queue.
		noTransaction := func(context.Context) (uow.Joined, bool) { return uow.Joined{}, false }
		subscriber := router.Configure(deadLettering{parting{in, back}}, router.SubscriberConfig{Joiner: noTransaction})
		b.AddConsumerHandler("h", "in", subscriber, func(*message.Message) error { return errPlanned })
		stop := testutil.Run(t, b)
		in <- message.NewMessage("hold limit", nil)
		time.Sleep(20 * time.Minute)
		in <- message.NewMessage("shutdown", nil)
		time.Sleep(time.Second)
		stop()
		require.Equal(t, []string{"hold limit", "shutdown"}, []string{testutil.Receive(t, "a requeued message", back), testutil.Receive(t, "a requeued message", back)})
	})
}
