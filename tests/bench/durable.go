package main

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/uow"
	"github.com/watermill-inbox/watermill-inbox/uow/pgxuow"
)

// connections is the pool size in the N cases.
const connections = 24

// durableCases compare the throughput of the durable inbox with River's.
func durableCases() []benchmark {
	compare := func(network string, shared float64) []line {
		return []line{
			{"N1", network + ", durable inbox / River", "msg/s", "ours", "river", atLeast(2)},
			{"N1", network + ", durable inbox with SubscriberConfig.Batch at 100 / River", "msg/s", "shared", "river", atLeast(shared)},
		}
	}

	return []benchmark{
		{
			name:  "N1 beside River, no delay",
			lines: compare("no delay", 6.2),
			open:  func(t *T) []side { return durableSides(t, 0) },
		},
		{
			name: "N1 beside River, 1 ms delay",
			lines: append(compare("1 ms delay", 5),
				line{"N1", "round trip to Postgres, idle, through the delay proxy / direct", "ms", "ping delayed", "ping direct", target{}},
				line{"N1", "mean delay in the proxy under load, durable inbox / River", "ms", "delay ours", "delay river", target{}},
			),
			open: func(t *T) []side { return durableSides(t, time.Millisecond) },
		},
	}
}

// jobQueue is a queue in Postgres whose handler writes one effect per message.
type jobQueue interface {
	// sender returns a function that commits messages with the given IDs in one transaction.
	sender(ctx context.Context, pool *pgxpool.Pool) (func(ids ...string) error, error)
	// consume handles messages until ctx is canceled. It calls started at the start of each handler call.
	consume(ctx context.Context, pool *pgxpool.Pool, started func()) error
	// requireDone checks that n messages are finished, each with one effect.
	requireDone(t *T, db database, n int)
}

// durableInbox is the library's jobQueue.
type durableInbox struct{ workers, batch int }

var (
	// The router keeps two of the pool's connections free for claims.
	singleInbox = durableInbox{workers: connections - 2}
	sharedInbox = durableInbox{workers: 400, batch: 100}
)

func newWork(pool *pgxpool.Pool) *uow.UnitOfWork { return uow.New(pgxuow.Pool(pool), dialect.Postgres) }

func (durableInbox) sender(ctx context.Context, pool *pgxpool.Pool) (func(...string) error, error) {
	store := inboxstore.New(newWork(pool))
	return func(ids ...string) error { return accept(ctx, store, consumer, ids...) }, nil
}

func accept(ctx context.Context, store *inboxstore.Store, to string, ids ...string) error {
	envelopes := make([]inboxstore.Envelope, len(ids))
	for i, id := range ids {
		envelopes[i] = inboxstore.Envelope{Consumer: to, Message: message.NewMessage(id, payload)}
	}
	_, err := store.AcceptOwn(ctx, envelopes...)
	return err
}

func (d durableInbox) consume(ctx context.Context, pool *pgxpool.Pool, started func()) error {
	return d.consumeStore(ctx, inboxstore.New(newWork(pool)), func(string) { started() })
}

func (d durableInbox) consumeStore(ctx context.Context, store *inboxstore.Store, started func(id string)) error {
	r, err := router.New(router.Config{Inbox: store, EnableOutbox: router.Off}, watermill.NopLogger{})
	if err != nil {
		return err
	}

	subscriber, err := inboxstore.NewSubscriber(store, inboxstore.SubscriberConfig{Consumer: consumer, Workers: d.workers, Batch: max(100, d.workers)})
	if err != nil {
		return err
	}

	r.AddConsumerHandler(consumer, consumer, router.Configure(subscriber, router.SubscriberConfig{Batch: d.batch}), func(msg *message.Message) error {
		started(msg.UUID)
		return pgxEffect(msg.Context(), msg.UUID)
	})

	return r.Run(ctx)
}

func (durableInbox) requireDone(t *T, db database, n int) {
	db.requireEffects(t, n)
	require.Zero(t, db.count(t, countUnfinished), "unfinished messages")
}

const (
	countEffects    = `SELECT count(*) FROM effects`
	countUnfinished = `SELECT count(*) FROM inbox_stored WHERE state <> 'processed'`
)

// sendAll commits n new messages, 500 per transaction.
func sendAll(t *T, q jobQueue, pool *pgxpool.Pool, n int) {
	send, err := q.sender(t.Context(), pool)
	require.NoError(t, err)

	ids := make([]string, n)
	for i := range ids {
		ids[i] = watermill.NewULID()
	}

	slices.Sort(ids)
	for chunk := range slices.Chunk(ids, 500) {
		require.NoError(t, send(chunk...))
	}
}

// background calls run in a goroutine. Stop cancels it and waits for it. A failure of run cancels the case.
func background(t *T, run func(context.Context) error) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		if err := run(ctx); err != nil || ctx.Err() == nil {
			t.Errorf("the consumer stopped unexpectedly: %v", err)
			t.cancel()
		}
	}()

	return func() {
		cancel()
		<-ended
	}
}

// receive returns the next value of c, or fails if the case is canceled first.
func receive[V any](t *T, c <-chan V) (value V) {
	select {
	case value = <-c:
	case <-t.Context().Done():
		require.NoError(t, t.Context().Err())
	}
	return value
}

func durableSides(t *T, delay time.Duration) []side {
	db := newRiverDatabase(t)
	direct := newPool(t, db.dsn, connections)

	pool := direct
	var proxy *delayProxy
	if delay > 0 {
		proxy = newDelayProxy(t, db.dsn, delay)
		pool = newPool(t, proxy.url, connections)
	}

	measure := func(name string, q jobQueue, n int) side {
		return func(t *T) figures {
			db.empty(t)
			sendAll(t, q, direct, n)
			db.exec(t, `ANALYZE inbox_messages, inbox_stored, river_job`)

			if proxy != nil {
				proxy.meanDelay()
			}

			found := figures{name: rate(n, drain(t, db, q, pool, n))}
			if proxy != nil {
				found["delay "+name] = proxy.meanDelay()
			}

			q.requireDone(t, db, n)
			return found
		}
	}

	sides := []side{measure("ours", singleInbox, t.size(3000)), measure("shared", sharedInbox, t.size(8000)), measure("river", tunedRiver, t.size(3000))}
	if proxy != nil {
		sides = append(sides, func(t *T) figures {
			return figures{"ping direct": pingTime(t, direct), "ping delayed": pingTime(t, pool)}
		})
	}

	return sides
}

// drain handles a backlog of n messages, and returns the time from the first handler call to the last commit.
func drain(t *T, db database, q jobQueue, pool *pgxpool.Pool, n int) time.Duration {
	var calls atomic.Int64
	first := make(chan time.Time, 1)
	last := make(chan struct{})
	defer background(t, func(ctx context.Context) error {
		return q.consume(ctx, pool, func() {
			call := calls.Add(1)
			if call == 1 {
				first <- time.Now()
			}
			if call == int64(n) {
				close(last)
			}
		})
	})()

	receive(t, last)
	eventually(t, pollDepth, func() bool { return db.count(t, countEffects) >= n })
	return time.Since(<-first)
}
