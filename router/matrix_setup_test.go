package router_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/components/cqrs"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/jmoiron/sqlx"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/broker"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/testlog"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/testdb"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// wiring is a way to put a handler behind the pipeline.
type wiring struct{ method, wrapper, mode string }

// forEachWiring runs test for every combination of registration method, wrapper and mode that exists. With -short, it
// varies the wrapper and the mode only for AddHandler.
func forEachWiring(t *testing.T, test func(*testing.T, wiring)) {
	for _, method := range []string{
		"AddHandler",
		"AddConsumerHandler",
		"AddNoPublisherHandler",
		"AddBatchHandler",
		"embedded",
		"embedded late",
		"cqrs",
		"Chain",
	} {
		for _, wrapper := range []string{"bare", "decorator", "wrapped store"} {
			for _, mode := range []string{"transactional", "shared", "leased"} {
				hasModes := method != "AddBatchHandler" && method != "Chain"
				if mode != "transactional" && !hasModes {
					continue
				}

				w := wiring{method: method, wrapper: wrapper, mode: mode}
				isPlain := wrapper == "bare" && mode == "transactional"
				t.Run(method+"/"+wrapper+"/"+mode, func(t *testing.T) {
					if method != "AddHandler" && !isPlain {
						testutil.Extended(t)
					}
					test(t, w)
				})
			}
		}
	}
}

// partitionedBroker is a broker that delivers each partition in order, and redelivers after a nack. Each partition
// starts 1 ms after the previous one.
type partitionedBroker struct {
	name        string
	partitions  [][]string
	metadata    message.Metadata
	acks, nacks atomic.Int64
}

func (b *partitionedBroker) String() string             { return b.name }
func (b *partitionedBroker) Unwrap() message.Subscriber { return broker.NamedSubscriber(b.name) }
func (*partitionedBroker) Close() error                 { return nil }

func (b *partitionedBroker) answers() string {
	return fmt.Sprintf("%d acks, %d nacks", b.acks.Load(), b.nacks.Load())
}

func (b *partitionedBroker) Subscribe(ctx context.Context, _ string) (<-chan *message.Message, error) {
	out := make(chan *message.Message)
	var partitions sync.WaitGroup
	for i, ids := range b.partitions {
		partitions.Go(func() {
			time.Sleep(time.Duration(i) * time.Millisecond)
			b.deliver(ctx, ids, out)
		})
	}

	context.AfterFunc(ctx, func() {
		partitions.Wait()
		close(out)
	})
	return out, nil
}

func (b *partitionedBroker) deliver(ctx context.Context, ids []string, out chan<- *message.Message) {
	for len(ids) > 0 {
		msg := message.NewMessageWithContext(ctx, ids[0], []byte("{}"))
		msg.Metadata.Set("name", "event") // for cqrs
		maps.Copy(msg.Metadata, b.metadata)

		acked, err := fake.Deliver(ctx, out, msg)
		if err != nil {
			return
		}

		if acked {
			b.acks.Add(1)
			ids = ids[1:]
		} else {
			b.nacks.Add(1)
		}
	}
}

// application runs one handler on a private database. Its transactional writes are outbox rows, which no forwarder removes.
type application struct {
	wiring
	scenario    scenario
	broker      *partitionedBroker
	inbox       *inboxstore.Store
	outbox      *outboxstore.Store
	log         *testlog.Logger
	deadLetters fake.Sink
	middlewares []message.HandlerMiddleware
	written     atomic.Int64
}

func newApplication(t *testing.T, w wiring, s scenario) *application {
	return newApplicationOn(testdb.New(t).Work, w, s)
}

func newApplicationOn(work *uow.UnitOfWork, w wiring, s scenario) *application {
	return &application{
		wiring: w, scenario: s, broker: &partitionedBroker{name: s.transport}, log: testlog.New(),
		inbox: inboxstore.New(work), outbox: outboxstore.New(work), deadLetters: make(fake.Sink, 10),
	}
}

// deleteRows makes db as empty as a new database.
func deleteRows(t *testing.T, db *testdb.DB) {
	const listTables = `SELECT name FROM sqlite_schema WHERE type = 'table' AND name NOT IN ('inbox_schema', 'inbox_schema_history')`
	var tables []string
	require.NoError(t, sqlx.NewDb(db.DB, "sqlite").Select(&tables, listTables))

	for _, table := range tables {
		_, err := db.Exec("DELETE FROM " + table)
		require.NoError(t, err)
	}
}

// write adds a row with a unique id, so that the outbox cannot hide a second effect.
func (a *application) write(msg *message.Message) error {
	id := fmt.Sprint(msg.UUID, " ", a.written.Add(1))
	return a.outbox.Publisher().Publish("writes", message.NewMessageWithContext(msg.Context(), id, nil))
}

// writes returns the ids of the messages whose writes are committed, in order.
func (a *application) writes(t *testing.T) (ids []string) {
	rows, err := a.outbox.List(t.Context(), outboxstore.Filter{})
	require.NoError(t, err)
	for _, row := range rows {
		ids = append(ids, strings.Fields(row.Envelope.Message.UUID)[0])
	}
	return ids
}

func (a *application) stored(t *testing.T) inboxstore.Stored {
	stored, err := a.inbox.Stored(t.Context(), "billing")
	require.NoError(t, err)
	return stored
}

// embeddingStore is a wrapper that embeds the interface.
type embeddingStore struct{ router.Inbox }

// start runs handle with the application's wiring and scenario.
func (a *application) start(t *testing.T, handle message.NoPublishHandlerFunc) (stop func()) {
	var store router.Inbox = a.inbox
	var subscriber message.Subscriber = a.broker
	var err error
	switch a.wrapper {
	case "wrapped store":
		store = embeddingStore{tracedStore{store}}
	case "decorator":
		subscriber, err = message.MessageTransformSubscriberDecorator(func(*message.Message) {})(subscriber)
		require.NoError(t, err)
	}

	if a.method == "Chain" {
		return a.startChain(t, store, subscriber, handle)
	}

	cfg := router.Config{Inbox: store, Outbox: a.outbox, Retry: a.scenario.retry}
	cfg.Retry.Tries = 1
	withOuterMiddlewares(&cfg)
	if a.scenario.deadLetter {
		cfg.DeadLetter = router.DeadLetter{Topic: "dead", Publisher: a.deadLetters}
	}

	// The fake broker has only the name of watermill-sql, like a wrapper around it.
	cfg.AcceptWarnings = append(cfg.AcceptWarnings, "watermill_sql_wrapped")

	r, err := router.New(cfg, a.log)
	require.NoError(t, err)
	r.AddMiddleware(a.middlewares...)

	own := router.SubscriberConfig{Ordered: a.scenario.ordered}
	switch {
	case a.mode == "shared":
		own.Batch = 10
		subscriber = router.Configure(subscriber, own)
	case a.mode == "leased":
		own.Mode = router.Leased
		subscriber = router.Configure(subscriber, own)
	case own.Ordered != router.Auto:
		subscriber = router.Configure(subscriber, own)
	}

	if a.method == "embedded late" {
		r.AddConsumerHandler("idle", "idle", &partitionedBroker{name: "kafka.Subscriber"}, doNothing)
		stop = runUntilCanceled(t, r)
		r.Router.AddNoPublisherHandler("billing", "orders", subscriber, handle)
		require.NoError(t, r.RunHandlers(t.Context()))
		return stop
	}

	a.register(t, r, subscriber, handle)
	return runUntilCanceled(t, r)
}

type event struct{}

func (a *application) register(
	t *testing.T,
	r *router.Router,
	subscriber message.Subscriber,
	handle message.NoPublishHandlerFunc,
) {
	switch a.method {
	case "AddHandler":
		r.AddHandler("billing", "orders", subscriber, "out", nil,
			func(msg *message.Message) ([]*message.Message, error) { return nil, handle(msg) })
	case "AddConsumerHandler":
		r.AddConsumerHandler("billing", "orders", subscriber, handle)
	case "AddNoPublisherHandler":
		r.AddNoPublisherHandler("billing", "orders", subscriber, handle)
	case "AddBatchHandler":
		r.AddBatchHandler("billing", "orders", subscriber, router.BatchConfig{},
			func(_ context.Context, batch []*message.Message) (_ []*message.Message, err error) {
				for _, msg := range batch {
					err = errors.Join(err, handle(msg))
				}
				return nil, err
			})
	case "embedded":
		r.Router.AddNoPublisherHandler("billing", "orders", subscriber, handle)
	case "cqrs":
		processor, err := cqrs.NewEventProcessorWithConfig(r.Router, cqrs.EventProcessorConfig{
			GenerateSubscribeTopic: func(cqrs.EventProcessorGenerateSubscribeTopicParams) (string, error) {
				return "orders", nil
			},
			SubscriberConstructor: func(cqrs.EventProcessorSubscriberConstructorParams) (message.Subscriber, error) {
				return subscriber, nil
			},
			OnHandle:  func(p cqrs.EventProcessorOnHandleParams) error { return handle(p.Message) },
			Marshaler: cqrs.JSONMarshaler{GenerateName: cqrs.StructName},
		})
		require.NoError(t, err)

		handler := cqrs.NewEventHandler("billing", func(context.Context, *event) error { return nil })
		require.NoError(t, processor.AddHandlers(handler))
	}
}

func (a *application) startChain(
	t *testing.T,
	store router.Inbox,
	subscriber message.Subscriber,
	handle message.NoPublishHandlerFunc,
) (stop func()) {
	cfg := middleware.ChainConfig{
		Logger:      a.log,
		Inbox:       store,
		Outbox:      a.outbox,
		Retry:       middleware.RetryConfig{Tries: 1},
		Policy:      a.scenario.chain,
		Application: a.middlewares,
	}

	if a.scenario.deadLetter {
		cfg.DeadLetterTopic = "dead"
		cfg.DeadLetterPublisher = a.deadLetters
	}

	chain, err := middleware.Chain(cfg)
	require.NoError(t, err)
	stored, err := inboxstore.NewSubscriber(a.inbox, inboxstore.SubscriberConfig{
		Consumer: "billing",
		Poll:     5 * time.Second,
	})
	require.NoError(t, err)

	r := message.NewDefaultRouter(a.log)
	r.AddMiddleware(chain...)
	r.AddNoPublisherHandler("billing", "orders", subscriber, handle)
	r.AddNoPublisherHandler("billing_stored", "orders", stored, handle)

	stopRouter := runUntilCanceled(t, r)
	return func() {
		stopRouter()
		assert.NoError(t, stored.Close())
	}
}

// runUntilCanceled starts a router. stop cancels its context and waits until it has stopped.
func runUntilCanceled(t *testing.T, r testutil.Router) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	t.Cleanup(cancel)
	running, err := testutil.Start(ctx, r)
	require.NoError(t, err)

	return func() {
		cancel()
		testutil.Receive(t, "the router's shutdown", running.Ended())
		assert.NoError(t, running.Wait())
	}
}
