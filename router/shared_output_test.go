package router_test

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"
	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/propagation"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/router"
)

// numberedHandler is a handler that also receives the sequence number of its transaction.
type numberedHandler func(msg *message.Message, transaction int) ([]*message.Message, error)

// handleTogether delivers the messages while the handler is blocked, so that up to batch of them share a transaction.
// It waits for their acks and returns the published messages.
func handleTogether(
	t *testing.T,
	batch int,
	all []*message.Message,
	handler numberedHandler,
) (*bench, []*message.Message) {
	b := newBench(t, withPauses(time.Hour), func(c *router.Config) {
		c.Inbox = withBulkInsert(c.Inbox)
	})
	in := make(chan *message.Message)

	free := make(chan struct{})
	var mu sync.Mutex
	numbers := map[any]int{}
	b.AddHandler("h", "in", router.Configure(fake.Subscriber(in), router.SubscriberConfig{Batch: batch}), "out", nil,
		func(msg *message.Message) ([]*message.Message, error) {
			if msg.UUID == "first" {
				<-free
				return nil, nil
			}

			conn, err := b.cfg.UnitOfWork.Conn(msg.Context())
			if err != nil {
				return nil, err
			}

			mu.Lock()
			if numbers[conn] == 0 {
				numbers[conn] = len(numbers) + 1
			}
			n := numbers[conn]
			mu.Unlock()

			return handler(msg, n)
		})

	out, err := b.broker.Subscribe(t.Context(), "out")
	require.NoError(t, err)

	var published []*message.Message
	go func() {
		for msg := range out {
			published = append(published, msg)
			msg.Ack()
		}
	}()

	stop := testutil.Run(t, b)
	sent := append([]*message.Message{message.NewMessage("first", []byte("{}"))}, all...)
	for _, msg := range sent {
		in <- msg
		synctest.Wait()
	}

	close(free)
	for _, msg := range sent {
		testutil.Receive(t, "the message's ack", msg.Acked())
	}

	time.Sleep(time.Minute) // let the forwarder publish
	stop()

	synctest.Wait()

	return b, published
}

// A21: a returned message inherits the trace and baggage of its incoming message. The output of an untraced
// message inherits nothing from the others.
func TestA21_OutputHasTheTraceAndBaggageOfItsMessage(t *testing.T) {
	before := otel.GetTextMapPropagator()
	otel.SetTextMapPropagator(propagation.NewCompositeTextMapPropagator(propagation.TraceContext{},
		propagation.Baggage{}))
	t.Cleanup(func() { otel.SetTextMapPropagator(before) })

	for _, batch := range []int{1, 100} {
		t.Run(fmt.Sprint("Batch ", batch), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var all []*message.Message
				traces := map[string]string{}
				for i, id := range []string{"a", "b", "none", "c"} {
					msg := message.NewMessage(id, []byte("{}"))
					if id != "none" {
						traces[fmt.Sprintf("%032d", i+1)] = id
						msg.Metadata.Set("traceparent", fmt.Sprintf("00-%032d-%016d-01", i+1, i+1))
						msg.Metadata.Set("baggage", "tenant="+id)
					}

					all = append(all, msg)
				}

				_, published := handleTogether(t, batch, all,
					func(msg *message.Message, _ int) ([]*message.Message, error) {
						return []*message.Message{message.NewMessage("re "+msg.UUID, nil)}, nil
					})

				require.Len(t, published, len(all))

				// Other tests of this package may have set a tracer, which begins a trace for "none".
				for _, msg := range published {
					parts := strings.Split(msg.Metadata.Get("traceparent")+"-", "-")
					id := strings.TrimPrefix(msg.UUID, "re ")
					if id == "none" {
						require.Empty(t, traces[parts[1]])
						require.Empty(t, msg.Metadata.Get("baggage"))
						continue
					}

					require.Equal(t, id, traces[parts[1]])
					require.Equal(t, "tenant="+id, msg.Metadata.Get("baggage"))
				}
			})
		})
	}
}

// A5, A21: if the outbox rejects a handler's output, only that message fails. The others are retried once, in a
// shared transaction.
func TestA5_A21_RefusedOutputIsItsMessagesFault(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var all []*message.Message
		for i := range 50 {
			all = append(all, message.NewMessage(fmt.Sprint("m", i), []byte("{}")))
		}

		runs := map[int][]string{}
		var mu sync.Mutex
		const batch = 100
		b, _ := handleTogether(t, batch, all, func(msg *message.Message, transaction int) ([]*message.Message, error) {
			mu.Lock()
			runs[transaction] = append(runs[transaction], msg.UUID)
			mu.Unlock()

			out := message.NewMessage("re "+msg.UUID, nil)
			if msg.UUID == "m25" {
				out.UUID = ""
			}
			return []*message.Message{out}, nil
		})

		require.Len(t, runs, 3, "one that fails, one for the others, one for the message that fails")
		require.Len(t, runs[2], 49)
		require.True(t, b.handled(t, "h", "m24"))
		require.False(t, b.handled(t, "h", "m25"))
	})
}

// A4, A21: a retry from the inbox runs in a separate transaction, even after a restart.
func TestA4_A21_FailedMessagesShareNothingAfterARestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t, withPauses(time.Hour, time.Hour), func(c *router.Config) { c.Retry.Aside = router.On })
		free := make(chan struct{})
		handler := func(msg *message.Message) error {
			if msg.UUID == "first" {
				<-free
			}
			if msg.UUID == "bad" {
				return errPlanned
			}
			return nil
		}

		start := func(middlewares ...message.HandlerMiddleware) (in chan *message.Message, stop func()) {
			r, err := router.New(b.cfg, b.log)
			require.NoError(t, err)
			r.AddMiddleware(middlewares...)
			in = make(chan *message.Message)
			subscriber := router.Configure(fake.Subscriber(in), router.SubscriberConfig{Batch: 100})
			r.AddConsumerHandler("h", "in", subscriber, handler)

			return in, testutil.Run(t, r)
		}

		in, stop := start()
		bad := message.NewMessage("bad", []byte("{}"))
		in <- bad
		testutil.Receive(t, "the failed message's ack", bad.Acked()) // the message waits in the inbox for its retry
		stop()

		// The retry cannot be claimed during the first message's transaction. It is claimed earlier, and waits here.
		claimed := make(chan struct{})
		proceed := make(chan struct{})
		in, stop = start(func(next message.HandlerFunc) message.HandlerFunc {
			return func(msg *message.Message) ([]*message.Message, error) {
				if msg.UUID == "bad" {
					close(claimed)
					<-proceed
				}
				return next(msg)
			}
		})
		testutil.Receive(t, "the retry", claimed, testutil.Within(2*time.Hour))

		var sent []*message.Message
		for id := range strings.FieldsSeq("first a b") {
			msg := message.NewMessage(id, []byte("{}"))
			sent = append(sent, msg)
			in <- msg
			synctest.Wait()
		}

		close(proceed)
		synctest.Wait()
		close(free)

		for _, msg := range sent {
			testutil.Receive(t, "the message's ack", msg.Acked())
		}

		stop()
		require.Zero(t, b.log.Count("info", "A message has failed in a transaction that it shared"), b.log)
	})
}
