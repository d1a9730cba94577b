package router_test

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/trace"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/storeapi"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// bulkInsertInbox inserts the inbox rows of a shared transaction before any handler runs, like the Postgres store.
type bulkInsertInbox struct {
	storeapi.Inbox
	store        router.Inbox
	wasUnwrapped atomic.Bool
}

func (a *bulkInsertInbox) TryBeginShared(
	ctx context.Context,
	keys []inbox.Key,
	firsts *delivery.Firsts,
) ([]inbox.Outcome, func(context.Context) error, error) {
	outcomes, err := a.TryBeginBatch(ctx, keys, delivery.BeginOptions{Firsts: firsts})
	return outcomes, func(context.Context) error { return nil }, err
}

func withBulkInsert(store router.Inbox) router.Inbox {
	protocol := &bulkInsertInbox{Inbox: storeapi.InboxOf(store)}
	protocol.store = inboxtest.WithProtocol(store, protocol)
	return protocol.store
}

// Unwrapped makes the store count as no wrapper, whose rows would be inserted one by one. The first caller is
// router.New, which needs the real store.
func (a *bulkInsertInbox) Unwrapped() any {
	if !a.wasUnwrapped.Swap(true) {
		return a.Inbox.Unwrapped()
	}
	return a.store
}

func TestA3_A21_C12_HandlerWhoseMessagesShareTransactions(t *testing.T) {
	t.Run("rows one by one", func(t *testing.T) { messagesShare(t, func(*router.Config) {}) })
	t.Run("rows at once", func(t *testing.T) {
		messagesShare(t, func(c *router.Config) { c.Inbox = withBulkInsert(c.Inbox) })
	})
}

// A3, A21, C12: waiting messages share a transaction, in delivery order. Each has its own context and ack. Their
// output is enqueued together, each message in its own trace. A failed message is retried individually.
func messagesShare(t *testing.T, change func(*router.Config)) {
	before := otel.GetTextMapPropagator()
	otel.SetTextMapPropagator(propagation.TraceContext{})
	t.Cleanup(func() { otel.SetTextMapPropagator(before) })

	synctest.Test(t, func(t *testing.T) { // synctest.Wait detects when all messages are queued
		b := newBench(t, withPauses(time.Hour), withOuterMiddlewares, change)
		in := make(chan *message.Message)
		free := make(chan struct{})

		traceOf := func(id string) trace.TraceID { return trace.TraceID{id[0]} }
		b.AddMiddleware(func(next message.HandlerFunc) message.HandlerFunc {
			return func(msg *message.Message) ([]*message.Message, error) {
				span := trace.NewSpanContext(trace.SpanContextConfig{
					TraceID: traceOf(msg.UUID),
					SpanID:  trace.SpanID{1},
				})
				msg.SetContext(trace.ContextWithSpanContext(msg.Context(), span))
				return next(msg)
			}
		})

		var mu sync.Mutex
		transactions := map[any][]string{}
		b.AddHandler("h", "in", router.Configure(fake.Subscriber(in), router.SubscriberConfig{Batch: 10}), "out", nil,
			func(msg *message.Message) ([]*message.Message, error) {
				if msg.UUID == "first" {
					<-free
				}

				conn, err := b.cfg.UnitOfWork.Conn(msg.Context())
				mu.Lock()
				transactions[conn] = append(transactions[conn], msg.UUID)
				mu.Unlock()

				if msg.UUID == "wrong" {
					err = errors.Join(err, errPlanned)
				}

				if msg.UUID == "b" { // return the incoming message
					msg.UUID = "re b"
					outboxstore.SetOrderingKey(msg, "customer 7")
					return []*message.Message{msg}, err
				}

				return []*message.Message{message.NewMessage("re "+msg.UUID, nil)}, err
			})

		out, err := b.broker.Subscribe(t.Context(), "out")
		require.NoError(t, err)

		stop := testutil.Run(t, b)

		var sent []*message.Message
		for _, id := range []string{"first", "a", "b", "wrong", "c", "a"} {
			msg := message.NewMessage(id, []byte("{}"))
			sent = append(sent, msg)
			in <- msg
			synctest.Wait() // the first message blocks the handler, so the others queue up
		}

		close(free)
		for _, msg := range sent {
			testutil.Receive(t, "the message's ack", msg.Acked())
		}

		got := map[string]string{}
		for range 4 {
			msg := testutil.Receive(t, "a forwarded message", out)
			got[msg.UUID] = strings.Split(msg.Metadata.Get("traceparent"), "-")[1]
			msg.Ack()
		}

		stop()

		want := map[string]string{}
		for _, id := range []string{"first", "a", "b", "c"} {
			want["re "+id] = traceOf(id).String()
		}

		assert.Equal(t, want, got)

		ordered, err := b.outbox.List(t.Context(), outboxstore.Filter{OrderingKey: "customer 7"})
		require.NoError(t, err)
		assert.Len(t, ordered, 1)

		shared := ""
		for _, ids := range transactions {
			shared += strings.Join(ids, " ") + ", "
		}

		assert.Contains(t, shared, "a b c, ", "without the one that fails")
		assert.True(t, b.handled(t, "h", "c"))
		assert.False(t, b.handled(t, "h", "wrong"))

		stored := b.storedCounts(t, "h")
		assert.EqualValues(t, 1, stored.Waiting)
	})
}

// A14: startup rejects an invalid Batch and settings that conflict with Batch.
func TestA14_FaultsOfBatch(t *testing.T) {
	for text, cfg := range map[string]router.SubscriberConfig{
		"Batch must be between 1 and 1000, got 1001": {Batch: 1001},
		"Batch must be between 1 and 1000, got -1":   {Batch: -1},
		"Batch cannot be used in leased mode":        {Batch: 2, Mode: router.Leased},
		"Joiner and Batch cannot be combined":        {Batch: 2, Joiner: noTransaction},
		"BatchConfig.MaxMessages":                    {Batch: 2},
		"Retry.CountBeforeStart and Batch":           {Batch: 2, Retry: router.Retry{CountBeforeStart: true}},
	} {
		t.Run(text, func(t *testing.T) {
			b := newBench(t)
			subscriber := router.Configure(b.subscriber(), cfg)
			if strings.HasPrefix(text, "BatchConfig") {
				b.AddBatchHandler("h", "in", subscriber, router.BatchConfig{}, ignoreBatch)
			} else {
				b.AddConsumerHandler("h", "in", subscriber, doNothing)
			}

			require.ErrorContains(t, b.Run(t.Context()), text)
		})
	}
}

// A4, A21: a redelivered message is looked up first and gets a separate transaction. Its earlier delivery may have
// failed, crashed the process, or still be running.
func TestA4_A21_RedeliveriesShareNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t)
		in := make(chan *message.Message)
		free := make(chan struct{})

		var mu sync.Mutex
		transactions := map[uow.Conn][]string{}
		subscriber := router.Configure(redeliveryAware{in}, router.SubscriberConfig{Batch: 10})
		b.AddConsumerHandler("h", "in", subscriber, func(msg *message.Message) error {
			if msg.UUID == "first" {
				<-free
			}

			conn, err := b.cfg.UnitOfWork.Conn(msg.Context())
			mu.Lock()
			defer mu.Unlock()
			transactions[conn] = append(transactions[conn], msg.UUID)
			return err
		})
		testutil.Run(t, b)

		var sent []*message.Message
		for _, id := range []string{"first", "a", "again", "b"} {
			msg := message.NewMessage(id, []byte("{}"))
			if id == "again" {
				msg.Metadata.Set("again", "yes")
			}

			sent = append(sent, msg)
			in <- msg
			synctest.Wait() // the first message blocks the handler, so the others queue up
		}

		close(free)
		for _, msg := range sent {
			testutil.Receive(t, "the message's ack", msg.Acked())
		}

		want := [][]string{{"first"}, {"a", "b"}, {"again"}}
		require.ElementsMatch(t, want, slices.Collect(maps.Values(transactions)))
	})
}

// Startup logs the handlers that could benefit from shared transactions and have not set Batch.
func TestStartSaysWhoseMessagesCouldShare(t *testing.T) {
	b := newBench(t)
	parallel := func(cfg router.SubscriberConfig) message.Subscriber {
		return router.Configure(router.Parallel(b.subscriber(), 2), cfg)
	}
	b.AddConsumerHandler("could", "in", router.Parallel(b.subscriber(), 2), doNothing)
	b.AddConsumerHandler("could, too", "in", parallel(router.SubscriberConfig{Consumer: "could2"}), doNothing)
	b.AddConsumerHandler("decided", "in", parallel(router.SubscriberConfig{Batch: 1}), doNothing)
	b.AddConsumerHandler("does", "in", parallel(router.SubscriberConfig{Batch: 2}), doNothing)
	b.AddConsumerHandler("leased", "in", parallel(router.SubscriberConfig{Mode: router.Leased}), doNothing)
	b.AddConsumerHandler("one by one", "in", b.subscriber(), doNothing)

	b.requireStartup(t)

	require.Equal(t, 1, b.log.Count("debug", "Messages could share transactions"))
	require.True(t, b.log.Has("debug", "Messages could share transactions", "consumers=could, could2"), b.log)
}
