package router_test

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/ThreeDotsLabs/watermill/pubsub/gochannel"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/router"
)

// competingBroker returns a broker with one queue. Each of its subscriptions has one message in flight.
func competingBroker(queue chan string) message.Subscriber {
	return fake.Serve(func(ctx context.Context, out chan<- *message.Message) {
		for {
			select {
			case id := <-queue:
				msg := message.NewMessageWithContext(ctx, id, []byte("{}"))
				out <- msg

				select {
				case <-msg.Acked():
				case <-msg.Nacked():
					queue <- id
				}

			case <-ctx.Done():
				out <- message.NewMessage("", nil) // the empty message that a closing AMQP channel produces (A11)
				return
			}
		}
	})
}

// A1, A4: Parallel handles n messages concurrently under one consumer name, so a duplicate on another subscription is
// skipped.
func TestA1_A4_ParallelSubscriptionsAreOneConsumer(t *testing.T) {
	configure := func(s message.Subscriber) message.Subscriber {
		// Transactions on SQLite would take turns.
		return router.Configure(s, router.SubscriberConfig{Consumer: "billing", Mode: router.Leased})
	}
	for name, wrap := range map[string]func(message.Subscriber) message.Subscriber{
		"inside of Configure": func(s message.Subscriber) message.Subscriber {
			return configure(router.Parallel(s, 16))
		},
		"around Configure": func(s message.Subscriber) message.Subscriber {
			return router.Parallel(configure(s), 16)
		},
	} {
		t.Run(name, func(t *testing.T) {
			queue := make(chan string, 100)
			var subscriptions atomic.Int64
			broker := fake.BeforeSubscribe(competingBroker(queue), func(context.Context) { subscriptions.Add(1) })

			b := newBench(t)
			begun := make(chan string, 100)
			finish := make(chan struct{})
			b.AddConsumerHandler("h", "in", wrap(broker), func(msg *message.Message) error {
				begun <- msg.UUID
				<-finish
				return nil
			})

			stop := testutil.Run(t, b)
			for i := range 16 {
				queue <- fmt.Sprint("m", i)
			}

			seen := map[string]bool{}
			for range 16 {
				seen[testutil.Receive(t, "the handler's start", begun)] = true
			}

			require.Len(t, seen, 16, "at once")
			close(finish)
			for i := range 16 {
				queue <- fmt.Sprint("m", i)
			}
			queue <- "last"
			require.Equal(t, "last", testutil.Receive(t, "the handler's start", begun), "the others are duplicates")

			stop()
			require.Empty(t, begun)
			require.EqualValues(t, 16, subscriptions.Load())
			require.True(t, b.handled(t, "billing", "last"))
		})
	}
}

// inFlightRecorder is a subscriber with many messages in flight.
type inFlightRecorder struct {
	fake.Subscriber
	asked chan int
}

func (w inFlightRecorder) WithInFlight(n int) message.Subscriber {
	w.asked <- n
	return w
}

// Parallel subscribes only once if the subscriber natively supports many messages in flight.
func TestParallelWindow(t *testing.T) {
	in := make(chan *message.Message)
	asked := make(chan int, 1)
	b := newBench(t)
	b.AddConsumerHandler("h", "in", router.Parallel(inFlightRecorder{Subscriber: in, asked: asked}, 7), doNothing)
	require.Equal(t, 7, testutil.Receive(t, "the subscriber's limit", asked))

	testutil.Run(t, b)
	msg := message.NewMessage("m", []byte("{}"))
	in <- msg
	testutil.Receive(t, "the message's ack", msg.Acked())
}

// batchSizeRecorder is a subscriber that adapts its in-flight limit to the batch size.
type batchSizeRecorder struct {
	fake.Subscriber
	asked chan int
}

func (r batchSizeRecorder) WithBatches(n int) message.Subscriber {
	r.asked <- n
	return r
}

// A batch handler passes its batch size to the subscriber, even through Configure.
func TestBatchWindow(t *testing.T) {
	in := make(chan *message.Message)
	asked := make(chan int, 2)
	b := newBench(t)

	b.AddBatchHandler("default", "in", batchSizeRecorder{Subscriber: in, asked: asked},
		router.BatchConfig{}, ignoreBatch)
	require.Equal(t, 100, testutil.Receive(t, "the subscriber's limit", asked))

	configured := router.Configure(batchSizeRecorder{Subscriber: in, asked: asked},
		router.SubscriberConfig{Consumer: "billing"})
	b.AddBatchHandler("configured", "in", configured, router.BatchConfig{MaxMessages: 7}, ignoreBatch)
	require.Equal(t, 7, testutil.Receive(t, "the subscriber's limit", asked))

	testutil.Run(t, b)
	for range 2 {
		msg := message.NewMessage("m", []byte("{}"))
		in <- msg
		testutil.Receive(t, "the message's ack", msg.Acked())
	}
}

// A14: startup rejects invalid uses of Parallel.
func TestA14_ParallelFaults(t *testing.T) {
	broker := gochannel.NewGoChannel(gochannel.Config{}, nil)
	b := newBench(t)
	fanOut := router.Configure(router.Parallel(broker, 2), router.SubscriberConfig{EnableInbox: router.On})
	b.AddConsumerHandler("fan-out", "in", fanOut, doNothing)
	b.AddConsumerHandler("none", "in", router.Parallel(b.subscriber(), 0), doNothing)
	b.AddConsumerHandler("nil", "in", router.Parallel(nil, 2), doNothing)
	nilInside := router.Parallel(router.Configure(nil, router.SubscriberConfig{Consumer: "c"}), 2)
	b.AddConsumerHandler("nil inside", "in", nilInside, doNothing)

	err := b.Run(t.Context())
	require.ErrorContains(t, err, `handler "nil" has no subscriber`)
	require.ErrorContains(t, err, `handler "nil inside" has no subscriber`)
	require.ErrorContains(t, err, `handler "fan-out": Parallel cannot be used with GoChannel, `+
		`because each of the 2 subscriptions would receive every message`)
	require.ErrorContains(t, err, `handler "none": Parallel requires at least 1 subscription, got 0`)
	require.NoError(t, broker.Close())
}

// D5: if one subscription fails, the others are canceled.
func TestD5_ParallelSubscribesAllOrNone(t *testing.T) {
	var subscriptions atomic.Int64
	broker := fake.SubscriberFunc(func(ctx context.Context, topic string) (<-chan *message.Message, error) {
		if subscriptions.Add(1) == 3 {
			return nil, errPlanned
		}
		return competingBroker(nil).Subscribe(ctx, topic)
	})

	_, err := router.Parallel(broker, 5).Subscribe(t.Context(), "in")
	require.ErrorIs(t, err, errPlanned)
	require.EqualValues(t, 3, subscriptions.Load())
}
